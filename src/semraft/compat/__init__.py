"""Compatibility with earlier releases: their import paths and command-line options."""
