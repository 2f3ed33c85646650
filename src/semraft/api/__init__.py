"""Training, evaluation and datasets for Python callers. The package exports these functions."""

from semraft.api.datasets import open_dataset
from semraft.api.evaluation import Method, evaluate
from semraft.api.training import train

__all__ = ["Method", "evaluate", "open_dataset", "train"]
