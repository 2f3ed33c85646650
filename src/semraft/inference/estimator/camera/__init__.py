"""Ego-motion estimation: the heading, the speed, the road plane, the fixed parts and propagated depth."""
