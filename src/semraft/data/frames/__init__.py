"""Frames and frame pairs from image files, a folder of images, or a video.

`folders` decides which files are frames, `sequences` orders them, and `image_files` reads them. `video`
indexes a video, and `decoding` decodes it. `reading` opens any input.
"""

from semraft.config.formats import IMAGES as IMAGES
from semraft.data.frames.folders import files_below as files_below
from semraft.data.frames.reading import frame_pairs as frame_pairs
from semraft.data.frames.reading import single_frames as single_frames
from semraft.data.frames.sequences import consecutive as consecutive
from semraft.data.frames.types import Frame as Frame
from semraft.data.frames.types import FramePair as FramePair
from semraft.data.frames.types import FramePairs as FramePairs
from semraft.data.frames.types import Frames as Frames
from semraft.data.frames.video import VIDEOS as VIDEOS
from semraft.data.frames.video import WHOLE as WHOLE
from semraft.data.frames.video import Cut as Cut
