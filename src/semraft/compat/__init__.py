"""Compatibility with earlier releases: their import paths, names, options and stored files."""
