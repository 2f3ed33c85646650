"""Self-calibration of a camera from a drive, and the reading and writing of camera files."""
