"""The first stage, which finds the picture between black bars, and measures its levels and its noise."""
