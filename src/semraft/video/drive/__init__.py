"""Estimation of ego-motion, depth and object motion over the consecutive pairs of a drive."""
