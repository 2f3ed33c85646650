"""Self-calibration of a camera from a drive.

A bundle adjustment fits the focal length and one distortion coefficient to the corners that are tracked
through each turn. The principal point is assumed to be the image center. The results of all turns are
combined in a robust mean, whose uncertainty grows if they disagree.

A straight road or a gentle bend does not constrain the focal length, so a turn must exceed 20 degrees. For a
narrow lens, this threshold drops to a third of the field of view, but not below 10 degrees.

On a flat road, any point at the same height as the camera appears on the horizon. Cars are about 1.5 m high,
so the position of the horizon relative to each car gives the camera's height.
"""
