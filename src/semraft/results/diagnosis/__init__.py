"""Diagnosis of a running or finished training run, based only on the files in its run directory.

The outcome of a run comes from `runs.outcome`. This package seeks its cause, also in the batches.

In an extended run, each learning-rate cycle is checked as a run that starts from the previous cycle's
weights. The outcome, `oversized-updates` and the invariants use the whole run.

Each cause is considered after certain symptoms:

- `rate-too-high`: oversized updates, an unstable training error, a poor result with large updates, or a
  saturated upsampling that has no other cause.
- `too-little-training`: no set is clearly better than zero flow, and training is stable.
- `validation-differs`: a validation set gets worse or does not beat zero flow.
- `overfitting`: a validation set gets worse, and the training error does not.
- `too-few-refinements`: `refinements-undone`.
- `hard-batches`: a spike or a rise.
- `half-precision`: an unstable training error.
- `hasty-start` (a short warm-up): `inactive-context`.
- `term-too-heavy`, `dead-term`: a symptom of a term, or any symptom if a term has 45% of the gradient.

Once a rounded softmax has saturated the upsampling, it explains the symptoms that follow, so it rules out
these causes. Rising logits alone rule out nothing.

A cause is ruled out only if the run has enough data to show it and every fact contradicts it. Otherwise it is
reported as not checked.
"""
