"""The module in which stored pickles look for `ObjectMotion`."""

from semraft.drive.objects.motions import ObjectMotion

__all__ = ["ObjectMotion"]
