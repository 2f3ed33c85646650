"""Diagnosis of a running or finished training run, based only on the files in its run directory."""
