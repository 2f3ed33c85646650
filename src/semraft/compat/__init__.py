"""Compatibility with earlier releases: their import paths, entry points and command-line options."""
