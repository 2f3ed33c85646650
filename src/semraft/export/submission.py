"""Results for the servers of public benchmarks, in the files that they take (docs/how-to/submit.md)."""

import json
import re
import shutil
import warnings
import zipfile
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import pairwise
from pathlib import Path
from typing import Any, Literal, NamedTuple

import numpy as np
from tqdm import tqdm

from semraft.data.files.formats import read_flow, write_flow
from semraft.data.files.pictures import read_image
from semraft.inference.api import Start, carried_forward, predict
from semraft.models.network import FlowNetwork
from semraft.models.tensor_files import digest_of
from semraft.sample import Flow
from semraft.storage.atomic import atomic_write, write_text

Benchmark = Literal["kitti", "sintel", "spring", "viper"]
PACKED_BY = {
    "kitti": "",
    "sintel": "bundler/linux-x64/bundler {out}/clean {out}/final {out}/sintel.lzma",
    "spring": "flow_subsampling {out}",
    "viper": "cd {out} && encode_flow_submission",
}
"""Benchmark -> the command that makes one archive of the folder: programs that only the benchmark has."""
VIPER_LIST = "flow_frames.txt"


class Wanted(NamedTuple):
    """A flow file that a benchmark wants, and the frames it leads from and to."""

    file: str
    image1: Path
    image2: Path


def write_submission(
    benchmark: Benchmark,
    model: FlowNetwork,
    root: Path,
    out: Path,
    num_updates: int | None = None,
    start: Literal["as-validated", "zero", "previous"] = "as-validated",
) -> int:
    """Predicts the flow of a benchmark's test frames and writes its files; returns their number.

    KITTI's are one .zip, those of the others a folder that the benchmark's own program packs (PACKED_BY).
    Files that the same call has written are kept: an interrupted submission goes on. With `start` "previous"
    a pair whose first frame is the second one of the pair before starts from that pair's flow, carried
    forward.

    Raises:
        ValueError: No test frames in `root`, or not all; an `out` of the wrong kind, or with files of another
            call; "previous" where no pair follows another; a flow that is not finite.
        DamagedFile: A frame that can't be read, or the flow file before where a submission goes on.
    """
    wanted = list(wanted_files(benchmark, root))
    if not wanted:
        raise ValueError(f"{root} has no test frames of {benchmark}: docs/how-to/submit.md shows the folders")
    if (out.suffix == ".zip") != (benchmark == "kitti"):
        kind = "a .zip file" if benchmark == "kitti" else "a folder"
        raise ValueError(f"{out}: a submission to {benchmark} is {kind}")
    followed = {
        after.file: before.file
        for before, after in pairwise(wanted)
        # Spring's flow backward begins with the frame that its flow forward ends with.
        if before.image2 == after.image1 and Path(before.file).parent == Path(after.file).parent
    }
    if start == "previous" and not followed:
        raise ValueError(f"--start previous: no pair of {benchmark}'s test frames follows another")
    folder = out.with_suffix(".files") if benchmark == "kitti" else out
    _begin(folder, [benchmark, str(root.resolve()), digest_of(model.state_dict()), num_updates, start])
    flow: Flow | None = None  # Of the pair before, where this call predicted it.
    for file, image1, image2 in tqdm(wanted, unit="pair"):
        path = folder / file
        if path.exists():
            flow = None
            continue
        first: Start = "as-validated" if start == "previous" else start
        if start == "previous" and file in followed:
            first = carried_forward(read_flow(folder / followed[file])[0] if flow is None else flow)
        flow = predict(
            model,
            read_image(image1),
            read_image(image2),
            num_updates,
            top_padding="none" if benchmark == "kitti" else "half",
            start=first,
        )
        if not np.isfinite(flow).all():
            raise ValueError(f"the flow of {image1} is NaN or infinite: these weights have diverged")
        path.parent.mkdir(parents=True, exist_ok=True)
        written = write_flow(path, flow, encoding="kitti" if benchmark == "kitti" else None)
        if lost := flow.shape[0] * flow.shape[1] - written:
            warnings.warn(f"{path}: {lost} pixels beyond what its format holds are invalid", stacklevel=2)
    if benchmark == "kitti":
        write_archive(out, folder, [file for file, _, _ in wanted])
        shutil.rmtree(folder)
    return len(wanted)


def _begin(folder: Path, call: list[Any]) -> None:
    """Makes the folder of a submission, or checks that the one there is of the same call."""
    record, text = folder / ".semraft.json", json.dumps(call)
    if record.exists() and record.read_text() == text:
        return
    if folder.exists() and any(folder.iterdir()):
        raise ValueError(
            f"{folder} holds flow of other weights, options or frames: delete it, or give another --out"
        )
    folder.mkdir(parents=True, exist_ok=True)
    write_text(record, text)


def _in_turn(frames: Sequence[Path]) -> Iterator[tuple[Path, Path]]:
    """The pairs of a sequence whose file names end in numbers; refuses one in which a frame is missing."""
    for one, other in pairwise(frames):
        first, second = (int(frame.stem.rpartition("_")[2]) for frame in (one, other))
        if abs(second - first) != 1:
            raise ValueError(f"{one.parent}: a frame is missing between {one.name} and {other.name}")
        yield one, other


def write_archive(out: Path, folder: Path, files: Sequence[str]) -> None:
    """Writes files of a folder into a .zip, as they are: a png is compressed already."""
    with atomic_write(out) as file, zipfile.ZipFile(file, "w") as archive:
        for name in files:
            archive.write(folder / name, name)


def wanted_files(benchmark: Benchmark, root: Path) -> Iterator[Wanted]:
    """The files that a benchmark wants for the test frames in `root`, in order."""
    test = root / "test"
    match benchmark:
        case "kitti":
            for first in sorted((root / "testing" / "image_2").glob("*_10.png")):
                yield Wanted(f"flow/{first.name}", first, first.with_name(f"{first.stem[:-2]}11.png"))
        case "sintel":
            scenes = sorted([*test.glob("clean/*/"), *test.glob("final/*/")])
            passes = Counter(scene.name for scene in scenes)
            if alone := [name for name, count in passes.items() if count == 1]:
                raise ValueError(f"{test}: {alone[0]} is in one of clean and final alone, both are handed in")
            for scene in scenes:
                for image1, image2 in _in_turn(sorted(scene.glob("frame_*.png"))):
                    yield Wanted(f"{scene.parent.name}/{scene.name}/{image1.stem}.flo", image1, image2)
        case "spring":  # Forward and backward, of both cameras.
            for frames_folder in sorted(test.glob("*/frame_*/")):
                camera, scene_name = frames_folder.name.removeprefix("frame_"), frames_folder.parent.name
                frames = sorted(frames_folder.glob(f"frame_{camera}_*.png"))
                for direction, ordered in (("FW", frames), ("BW", frames[::-1])):
                    name = f"flow_{direction}_{camera}"
                    for image1, image2 in _in_turn(ordered):
                        number = image1.stem.rpartition("_")[2]
                        yield Wanted(f"{scene_name}/{name}/{name}_{number}.flo5", image1, image2)
        case "viper":  # The list of its toolkit: each line begins with the name of a first frame.
            lists = [folder / VIPER_LIST for folder in (root, test) if (folder / VIPER_LIST).exists()]
            if not lists:
                raise ValueError(
                    f"{root / VIPER_LIST} is not there: it lists the pairs that VIPER scores, copy it"
                )
            for sequence, frame in re.findall(r"^(\d{3})_(\d{5})", lists[0].read_text(), re.MULTILINE):
                folder = test / "img" / sequence
                suffix = next((path.suffix for path in folder.glob(f"{sequence}_{frame}.*")), ".jpg")
                second = f"{sequence}_{int(frame) + 1:05d}{suffix}"
                yield Wanted(
                    f"{sequence}_{frame}.flo", folder / f"{sequence}_{frame}{suffix}", folder / second
                )
