"""The bending of an unknown lens, which the frames themselves reveal, and the way back from its pinhole."""
