"""Semantic labels: the common classes, the label tables of datasets, and their recognition in files."""
