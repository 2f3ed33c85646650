"""The objects on a drive: their tracks, distances and speeds, and whether they move."""
