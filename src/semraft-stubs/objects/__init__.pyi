from semraft.inference.objects import *  # noqa: F403
