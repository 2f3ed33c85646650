"""Find the real pairs with ground truth under a folder."""

from collections.abc import Iterator, Sequence
from itertools import islice, pairwise
from pathlib import Path

import av
import numpy as np

from semraft.data.datasets import kitti
from semraft.data.files.formats import read_flow
from semraft.data.files.pictures import read_image
from semraft.sample import FlowSample, Image
from semraft.sample.geometry.sizes import resize


def read_video(file: Path, start: int, stop: int) -> tuple[list[Image], float]:
    """Return a range of a video's frames, and its frame rate."""
    with av.open(str(file)) as video:
        frames = [frame.to_ndarray(format="rgb24") for frame in islice(video.decode(video=0), start, stop)]
        return frames, float(video.streams.video[0].average_rate)


def real_pairs(folder: Path, wanted: Sequence[str]) -> list[FlowSample]:
    """Find the pairs with ground truth under a folder whose names contain one of the `wanted` texts."""
    samples: dict[str, FlowSample] = {}
    for sample in (*_kitti(folder), *_middlebury(folder), *_chairs(folder)):
        if any(text in sample.id for text in wanted):
            samples.setdefault(sample.id, sample)
    return [samples[name] for name in sorted(samples)]


def _kitti(folder: Path) -> Iterator[FlowSample]:
    for flow_occ in sorted(folder.rglob("flow_occ")):
        dataset = kitti.index(flow_occ.parent, "val")
        for pair in dataset.pairs:
            sample = dataset.read(pair)
            yield _sample("kitti", pair.id, sample.image1, sample.image2, sample.flow, sample.valid)


def _middlebury(folder: Path) -> Iterator[FlowSample]:
    for path in sorted(folder.rglob("flow10.flo")):
        images = (read_image(path.with_name(name)) for name in ("frame10.png", "frame11.png"))
        yield _sample("middlebury", path.parent.name, *images, *read_flow(path))


def _chairs(folder: Path) -> Iterator[FlowSample]:
    for path in sorted(folder.rglob("*_flow.flo")):
        number = path.name.removesuffix("_flow.flo")
        images = (read_image(path.with_name(f"{number}_img{frame}.ppm")) for frame in (1, 2))
        yield _sample("chairs", number, *images, *read_flow(path))


def _sample(dataset: str, name: str, *arrays: np.ndarray) -> FlowSample:
    image1, image2, flow, valid = arrays
    return FlowSample(
        id=f"{dataset}/{name}",
        scene=name,
        dataset=dataset,
        image1=image1,
        image2=image2,
        flow=flow,
        valid=valid,
    )


def ddad_pairs(folder: Path) -> Iterator[FlowSample]:
    """Read the pairs of `cameras/ddad_*`. Their ground truth belongs to the frames at half their size."""
    for camera in sorted(folder.glob("cameras/ddad_*")):
        for files in pairwise(sorted(camera.glob("*.jpg"))):
            flow, valid = read_flow(camera / "flow" / f"{files[0].stem}.png", encoding="kitti")
            yield _sample(
                "ddad", camera.name, *(resize(read_image(file), valid.shape) for file in files), flow, valid
            )


def highway_pairs(folder: Path) -> Iterator[FlowSample]:
    """Read the pairs of the clip in `cameras/udacity_highway` that have ground truth for the road."""
    camera = folder / "cameras" / "udacity_highway"
    with av.open(str(next(camera.glob("*.mp4")))) as clip:
        for number, frames in enumerate(pairwise(clip.decode(video=0))):
            if (file := camera / "flow" / f"{number:06d}.png").exists():
                images = (frame.to_ndarray(format="rgb24") for frame in frames)
                yield _sample("highway", str(number), *images, *read_flow(file, encoding="kitti"))
