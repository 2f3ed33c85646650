"""Export networks and flow for other programs: weight layouts, ONNX, and benchmark submissions."""
