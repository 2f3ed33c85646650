"""Time, memory and operation counts. Run a script from the repository root with `python -m`."""
