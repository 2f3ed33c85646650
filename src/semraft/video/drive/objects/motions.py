"""The documented path of `ObjectMotion`."""

from semraft.drive.objects.motions import ObjectMotion

__all__ = ["ObjectMotion"]
