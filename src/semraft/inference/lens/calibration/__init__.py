"""Calibration of an input's camera from the user's options and from its frames."""
