"""The types of a camera, a lens and a scene, and the cropping and resizing of frames and flows."""
