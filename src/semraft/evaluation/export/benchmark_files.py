"""The test sets of the public benchmarks: which flow files each server expects, and from which frames."""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import pairwise, product
from pathlib import Path
from typing import Literal, NamedTuple

from semraft.storage.records import read_text

Benchmark = Literal["kitti", "kitti-2012", "sintel", "spring", "viper"]
KITTI_PAIRS = {"kitti": 200, "kitti-2012": 195}
SINTEL_SCENES = (
    *("PERTURBED_market_3", "PERTURBED_shaman_1", "ambush_1", "ambush_3", "bamboo_3", "cave_3"),
    *("market_1", "market_4", "mountain_2", "temple_1", "tiger", "wall"),
)
"""The test scenes that the README of Sintel's bundler lists."""
SINTEL_FILES = 2 * 552
"""Number of test pairs in the clean and the final pass together."""
SPRING_FRAMES = {3: 131, 19: 111, 28: 39, 29: 135, 31: 73, 34: 47, 35: 120, 40: 111, 42: 116, 46: 117}
"""Number of frames in each test scene, as Spring's `flow_subsampling` expects them."""
VIPER_LIST = "flow_frames.txt"
"""The file in VIPER's toolkit that lists the first frame of each scored pair."""
VIPER_PAIRS = 2340


class Wanted(NamedTuple):
    """A flow file that a benchmark expects, and its two frames."""

    file: str
    image1: Path
    image2: Path


def identify_benchmark(benchmark: Benchmark, root: Path) -> Benchmark:
    """Return `kitti-2012` if `kitti` is requested for a KITTI 2012 folder, and `benchmark` otherwise."""
    if benchmark != "kitti" or not (root / "testing" / "colored_0").is_dir():
        return benchmark
    colored, images = (root / "testing" / name for name in ("colored_0", "image_2"))
    # A link from image_2 to colored_0 does not turn KITTI 2012 into KITTI 2015.
    return "kitti-2012" if not images.exists() or images.samefile(colored) else benchmark


def wanted_files(benchmark: Benchmark, root: Path) -> Iterator[Wanted]:
    """Yield the flow files for the test frames in `root`, in order. The frames of a pair may not exist.

    Raises:
        ValueError: If a sequence has a gap, a Sintel scene has only one pass, or VIPER's list is missing.
    """
    test = root / "test"
    match benchmark:
        case "kitti" | "kitti-2012":
            images, prefix = ("image_2", "flow/") if benchmark == "kitti" else ("colored_0", "")
            for first in sorted((root / "testing" / images).glob("[0-9]*_10.png")):
                yield Wanted(f"{prefix}{first.name}", first, first.with_name(f"{first.stem[:-2]}11.png"))
        case "sintel":
            scenes = sorted([*test.glob("clean/*/"), *test.glob("final/*/")])
            passes = Counter(scene.name for scene in scenes)
            if alone := [name for name, count in passes.items() if count == 1]:
                raise ValueError(f"{test}: {alone[0]} is in only one of clean and final, but both are scored")
            for scene in scenes:
                for image1, image2 in _consecutive(sorted(scene.glob("frame_*.png"))):
                    yield Wanted(f"{scene.parent.name}/{scene.name}/{image1.stem}.flo", image1, image2)
        case "spring":  # The archives unpack to spring/test.
            for folder in sorted((test if test.is_dir() else root / "spring" / "test").glob("*/frame_*/")):
                camera = folder.name.removeprefix("frame_")
                frames = sorted(folder.glob(f"frame_{camera}_*.png"))
                for direction, ordered in (("FW", frames), ("BW", frames[::-1])):
                    for image1, image2 in _consecutive(ordered):
                        name = _spring_file(folder.parent.name, direction, camera, _frame_number(image1))
                        yield Wanted(name, image1, image2)
        case "viper":
            lists = [folder / VIPER_LIST for folder in (root, test) if (folder / VIPER_LIST).exists()]
            if not lists:
                raise ValueError(
                    f"{root / VIPER_LIST} does not exist. It lists the pairs that VIPER scores: copy it from "
                    "VIPER's toolkit"
                )
            for sequence, frame in re.findall(r"^\ufeff?(\d{3})_(\d{5})", read_text(lists[0]), re.MULTILINE):
                stems = (test / "img" / sequence / f"{sequence}_{int(frame) + step:05d}" for step in (0, 1))
                image1, image2 = (
                    png if (png := stem.with_suffix(".png")).exists() else stem.with_suffix(".jpg")
                    for stem in stems
                )
                yield Wanted(f"{sequence}_{frame}.flo", image1, image2)


def describe_missing(benchmark: Benchmark, wanted: Sequence[Wanted]) -> str:
    """Describe what a test set lacks for a complete submission. Return an empty string if it is complete."""
    frames = dict.fromkeys(image for _, image1, image2 in wanted for image in (image1, image2))
    if absent := [image for image in frames if not image.is_file()]:
        return f"{len(absent)} frames are missing, such as {absent[0]}"
    files = {entry.file for entry in wanted}
    match benchmark:
        case "viper":
            is_short = len(files) < VIPER_PAIRS
            return f"{VIPER_LIST} lists {len(files)} of the {VIPER_PAIRS} pairs" if is_short else ""
        case "sintel":
            scenes = {Path(file).parent.name for file in files}
            if len(scenes) < len(SINTEL_SCENES):
                names = ", ".join(name for name in SINTEL_SCENES if name not in scenes)
                return f"it has {len(scenes)} of the {len(SINTEL_SCENES)} scenes, and lacks {names}"
            pairs = {file.partition("/")[2] for file in files} | {f"{name}/frame_0001.flo" for name in scenes}
            expected = [f"{rendering}/{pair}" for rendering in ("clean", "final") for pair in sorted(pairs)]
        case "spring":
            expected = [
                _spring_file(f"{scene:04d}", direction, camera, frame + (direction == "BW"))
                for scene, count in SPRING_FRAMES.items()
                for camera, direction, frame in product(("left", "right"), ("FW", "BW"), range(1, count))
            ]
        case "kitti" | "kitti-2012":
            prefix = "flow/" if benchmark == "kitti" else ""
            expected = [f"{prefix}{number:06d}_10.png" for number in range(KITTI_PAIRS[benchmark])]
    if lacking := [file for file in expected if file not in files]:
        return (
            f"the frames for {len(lacking)} of {len(expected)} flow files are missing, such as {lacking[0]}"
        )
    return ""


def _spring_file(scene: str, direction: str, camera: str, frame: int) -> str:
    return f"{scene}/flow_{direction}_{camera}/flow_{direction}_{camera}_{frame:04d}.flo5"


def _frame_number(frame: Path) -> int:
    return int(frame.stem.rpartition("_")[2])


def _consecutive(frames: Sequence[Path]) -> Iterator[tuple[Path, Path]]:
    """Yield the pairs of a sequence whose file names end in frame numbers. A gap raises a ValueError."""
    for frame1, frame2 in pairwise(frames):
        if abs(_frame_number(frame2) - _frame_number(frame1)) != 1:
            raise ValueError(f"{frame1.parent}: a frame is missing between {frame1.name} and {frame2.name}")
        yield frame1, frame2
