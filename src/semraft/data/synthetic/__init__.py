"""The two renderers of synthetic data: `world` for driving scenes, and `shapes` for moving layers."""
