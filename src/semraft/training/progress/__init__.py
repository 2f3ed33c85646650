"""The reporting of a run's progress: its metrics, its timing and its ClearML task."""
