"""Everything that needs more than two frames of a video.

- `sequence` runs a stream or a resumable job over the frames, and writes its files, tables and overlay.
- `drive` estimates the camera's calibration and speed, the depth, and each object's motion over time.
- `adaptation` fine-tunes a network on drives without ground truth.
"""
