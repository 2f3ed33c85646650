from semraft.video.sequence.writers.overlay import *  # noqa: F403
