"""The readers of a user's masks, boxes and detections, which return `Instances`."""
