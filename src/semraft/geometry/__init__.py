"""The types of a camera, a lens and a scene. Their estimators are in `inference` and `video`."""
