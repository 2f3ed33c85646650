"""The overlay as the page of a drive plays it."""

from pathlib import Path
from typing import NamedTuple

import numpy as np
from jaxtyping import Float64

from semraft.data.frames.video import open_container
from semraft.storage.paths import relative_path


class PageVideo(NamedTuple):
    """A video with one frame for each pair of a job."""

    file: str
    """Its path relative to the page."""
    times_s: Float64[np.ndarray, " times"]
    """The start of each frame, followed by the end of the last one."""


def read_page_video(path: Path, page: Path) -> PageVideo:
    """Read the times of an overlay's frames, without decoding them."""
    with open_container(path) as container:
        stream = container.streams.video[0]
        packets = (packet for packet in container.demux(stream) if packet.size)
        spans = np.array([(packet.pts, packet.duration) for packet in packets], np.float64)
        times_s = np.append(spans[:, 0], spans[-1].sum()) * float(stream.time_base or 0)
    return PageVideo(relative_path(path, page.parent), times_s)
