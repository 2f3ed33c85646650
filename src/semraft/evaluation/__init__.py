"""Scoring networks on a dataset, for `semraft evaluate` and for the validation during training."""
