"""The measurements of batches, gradients and updates that a run records for its diagnosis."""
