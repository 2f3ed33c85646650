"""The camera that is assumed for frames, the bending that they reveal, and the way back from its pinhole."""
