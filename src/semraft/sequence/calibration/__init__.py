"""The camera of an input: what the user has stated, and what its frames show."""
