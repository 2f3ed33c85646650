"""The checks of a run's gradients, plugins, initial weights and classes."""
