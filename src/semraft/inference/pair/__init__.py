"""The prediction of one pair of images: the passes of the network, and their post-processing."""
