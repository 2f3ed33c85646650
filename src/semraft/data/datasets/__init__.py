"""One reader for each public dataset, and one for the user's own files."""
