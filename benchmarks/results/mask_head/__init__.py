"""Train the mask head of convex upsampling on fast synthetic drives (benchmarks/results/divergence.md)."""
