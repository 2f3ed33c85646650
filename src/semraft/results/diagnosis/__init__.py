"""Diagnosis of a running or finished training run, based only on the files in its run directory.

The outcome of a run comes from `runs.outcome`. This package adds its symptoms, and names a cause only if it
was measured: by a violated invariant (`causes`), or by repeating the failure with one change (`experiments`).

In an extended run, each learning-rate cycle is checked as a run that starts from the previous cycle's
weights. The outcome, `oversized-updates`, the pull of a term and the invariants use the whole run.
"""
