"""The types of scene geometry, the lens, and the sizes of images."""
