"""The curves and checkpoints that other training code has written, such as RAFT's training script."""
