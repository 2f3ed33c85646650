from semraft.video.sequence.calibration.calibrate import *  # noqa: F403
