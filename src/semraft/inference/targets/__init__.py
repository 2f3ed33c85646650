"""Fine-tuning on drives without ground truth, composed of the prediction job and the trainer.

Frames are copied with a longer side of at most 1280 pixels. The targets refine DIS for RAFT small and tiny,
and otherwise the network's own flow. Cuts, repeated frames and pairs with few confident pixels are dropped,
and a stationary camera gets at most a fifth of the pairs. The result is a moving average that keeps 30 % of
the initial weights.
"""
