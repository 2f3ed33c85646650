from semraft.video.sequence.stream import *  # noqa: F403
