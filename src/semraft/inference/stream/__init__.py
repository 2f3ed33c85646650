"""A stream of frames, and what it feeds to the estimator: the camera, the times, the labels and the flow."""
