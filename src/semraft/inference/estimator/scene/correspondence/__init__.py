"""Matching costs, dense matches and tracked corners, on which all later stages build."""
