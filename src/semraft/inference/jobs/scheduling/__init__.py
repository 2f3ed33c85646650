"""The distribution of several jobs over cores, GPUs and disk space."""
