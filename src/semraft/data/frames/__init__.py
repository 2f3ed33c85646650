"""Frames and frame pairs from image files, a folder of images, or a video.

`folders` decides which files are frames, `sequences` orders them, and `image_files` reads them. `video`
indexes a video, and `decoding` decodes it. `reading` opens any input.
"""

from semraft.config.formats import IMAGES
from semraft.data.frames.folders import files_below
from semraft.data.frames.reading import frame_pairs, single_frames
from semraft.data.frames.sequences import consecutive
from semraft.data.frames.types import Frame, FramePair, FramePairs, Frames
from semraft.data.frames.video import VIDEOS, WHOLE, Cut

__all__ = [
    "IMAGES",
    "VIDEOS",
    "WHOLE",
    "Cut",
    "Frame",
    "FramePair",
    "FramePairs",
    "Frames",
    "consecutive",
    "files_below",
    "frame_pairs",
    "single_frames",
]
