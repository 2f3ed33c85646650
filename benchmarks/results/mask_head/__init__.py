"""Train the mask head of convex upsampling on fast synthetic drives (docs/divergence.md)."""
