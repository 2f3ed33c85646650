"""The calibration of a camera from its own drive, and the files that hold a calibration."""
