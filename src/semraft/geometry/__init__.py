"""The types of a camera, a lens and a scene, and the rectification of distorted frames.

The code that estimates a camera or a scene is in `inference` and `video`.
"""
