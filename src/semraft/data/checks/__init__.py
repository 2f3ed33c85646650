"""Checks of datasets and samples: usable files, alignment of the annotations, and overlap of splits."""
