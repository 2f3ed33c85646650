"""The procedural driving world, with its exact flow, labels and occlusion."""
