"""The label files of an input: which files count, and the frame that each label belongs to."""
