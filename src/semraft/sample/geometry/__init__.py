"""The types of a camera, a lens and a scene, and the resizing of frames and flows.

The code that estimates a camera or a scene is in `drive`.
"""
