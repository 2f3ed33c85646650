from semraft.video.adaptation.adapt import *  # noqa: F403
