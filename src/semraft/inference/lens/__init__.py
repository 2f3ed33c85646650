"""The lens of a camera: the distortion that frames reveal, and the way to a pinhole and back.

`measuring` fits a lens to the tracked corners of a drive, and `calibration` applies that to an input.
"""
