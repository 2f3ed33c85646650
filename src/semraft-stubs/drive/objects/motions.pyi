from semraft.video.drive.objects.motions import *  # noqa: F403
