from semraft.video.sequence.predict_files import *  # noqa: F403
