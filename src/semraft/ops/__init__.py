"""Operations on tensors that several packages share, such as warping, census and the colors of a flow.

`kernels` holds the compiled CPU and GPU code of these operations, of the networks and of scene geometry.
"""
