"""What makes the networks fast: prepared weights, merged layers, and the calls of the kernels.

Each module serves its namesake in `models`, which holds the equations. Nothing here changes a result beyond
rounding. `attach.py` gives a network's layers their fast paths, and `equations.py` decides when the equations
run as they are written instead.
"""
