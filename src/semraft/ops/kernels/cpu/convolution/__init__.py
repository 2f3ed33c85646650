"""The fused convolution of all networks on the CPU, in float32.

A block of tiles stays in the caches through three steps. `tiles` reads it, `panels` multiplies it by the
`weights`, and `epilogue` applies what follows the layer. With Winograd's algorithm, a tile has several
points, and each point has its own matrix product. Any other convolution has tiles of one pixel, whose only
point holds the pixel's whole window. `passes` joins the steps, and `function` offers them to PyTorch.
"""
