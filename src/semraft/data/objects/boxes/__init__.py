"""The readers of boxes and outlines in tables, text files and JSON."""
