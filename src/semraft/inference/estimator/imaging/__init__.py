"""Image processing on NumPy arrays: resizing, contrast, denoising and the detection of compression."""
