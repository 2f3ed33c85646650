"""Running a network on arrays, for predictions, evaluations and the validation of a run."""
