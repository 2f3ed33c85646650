"""The estimation of a drive: the state of its camera and of its objects, from one pair to the next."""
