"""The readers of a user's masks, class maps and boxes, and the matching of their files to frames."""
