"""The documented path of `ObjectMotion`."""
