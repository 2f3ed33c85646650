"""The assumed camera of frames, the lens distortion that they reveal, and the way back from the pinhole."""
