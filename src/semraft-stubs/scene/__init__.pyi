from semraft.inference.scene import *  # noqa: F403
