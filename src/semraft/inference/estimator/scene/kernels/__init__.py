"""The Numba kernels of scene geometry."""
