from semraft.ops.kernels.conv2d import *  # noqa: F403
