"""The training targets of `adapt`: copies of a drive's frames, with their refined flow.

Frames are copied with a longer side of at most 1280 pixels. The targets refine DIS for RAFT small and tiny,
and otherwise the network's own flow. Cuts, repeated frames and pairs with few confident pixels are dropped,
and a stationary camera gets at most a fifth of the pairs.
"""
