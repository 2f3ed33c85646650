from semraft.inference.objects.instances import *  # noqa: F403
