"""The sources of a frame's objects: label files, the network's decoder, or a pretrained detector."""
