"""The Triton kernels, and the check that torch can use the GPU."""
