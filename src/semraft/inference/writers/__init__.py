"""The files that a job writes: flow, images, videos, tables and trajectories."""
