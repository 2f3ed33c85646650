"""The ground truth of the vehicles in real dashcam videos. benchmarks/README.md describes its file."""

from collections import deque
from collections.abc import Iterator
from itertools import islice
from pathlib import Path

import av
from benchmarks.results.planes import Region, read_pairs

from semraft.sample import Image


def read_moving(data: Path, clip: str, earlier: int) -> Iterator[tuple[list[Image], float, list[Region]]]:
    """Yield each pair of a clip after some `earlier` frames, with the frame rate and the moving vehicles."""
    pairs = {pair.frame + 1: pair for pair in read_pairs(data, "vehicles") if pair.clip.stem == clip}
    recent: deque[av.VideoFrame] = deque(maxlen=earlier + 2)
    with av.open(str(pairs[max(pairs)].clip)) as video:
        for number, frame in enumerate(islice(video.decode(video=0), max(pairs) + 1)):
            recent.append(frame)
            regions = pairs[number].regions if number in pairs else []
            if moving := [region for region in regions if region.kind != "parked"]:
                images = [frame.to_ndarray(format="rgb24") for frame in recent]
                yield images, float(video.streams.video[0].average_rate), moving
