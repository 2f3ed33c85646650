"""`data check` identifies each mistake that is injected into a valid dataset, and flags no valid dataset."""

import dataclasses
import re
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import cv2
import numpy as np
import pytest

from semraft.config import WorldConfig
from semraft.data import open_dataset
from semraft.data.checks import alignment
from semraft.data.checks.alignment_errors import measure
from semraft.data.checks.check import Report, as_text, check_dataset
from semraft.data.files.formats import read_flow, write_flow
from semraft.data.files.pictures import read_ids, read_image, write_ids, write_image, write_palette
from semraft.data.labels.taxonomy import VIPER_PALETTE
from semraft.data.synthetic.world.export import synthesize
from tests.helpers import REAL_DATA, needs_real_data
from tests.unit.data.moving_trees import (
    HEIGHT,
    LABEL_IDS,
    TRAIN_IDS,
    VIPER_IDS,
    WIDTH,
    WRITERS,
    make_sequence,
)
from tests.unit.data.weather import WEATHER, with_weather

pytestmark = pytest.mark.extended

Files = Callable[[str], list[Path]]
"""Returns the sorted files of a dataset that match a pattern."""
Plant = Callable[[Files], None]


@pytest.fixture(scope="module")
def sound(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Write a valid copy of each dataset into a folder of its name."""
    folder = tmp_path_factory.mktemp("sound")
    drives = [make_sequence(seed) for seed in (1, 2)]
    for name, write in WRITERS.items():
        write(folder / name, drives)
    return folder


def checked(name: str, root: Path) -> Report:
    return check_dataset(open_dataset(name, root, "train", WorldConfig()))


@pytest.mark.parametrize("name", WRITERS)
def test_valid_layouts_pass_the_check(name: str, sound: Path) -> None:
    report = checked(name, sound / name)
    assert report.sound, as_text(report)
    assert report.alignment.verdict == "aligned"
    assert report.alignment.labels_verdict in ("aligned", None)
    assert report.alignment.occlusion_verdict in ("aligned", None)


@pytest.mark.parametrize("name", ["viper", "virtual-kitti", "kitti"])
def test_synthesized_layouts_pass_the_check(name: str, tmp_path: Path) -> None:
    synthesize(tmp_path / name, name, train=6, val=0, size=(96, 160), seed=3, progress=False)
    report = checked(name, tmp_path / name)
    assert report.sound, as_text(report)


@needs_real_data
@pytest.mark.parametrize("folder", ["kitti2015", "kitti2015_pairs"])
def test_real_kitti_passes_the_check(folder: str) -> None:
    report = checked("kitti", REAL_DATA / folder)
    assert report.sound, as_text(report)
    assert report.alignment.verdict == "aligned"


@needs_real_data
def test_real_sintel_with_haze_passes_the_check() -> None:
    """In ambush_2 the haze moves differently from the scene, and estimated motion follows the haze."""
    report = checked("sintel-final", REAL_DATA / "sintel_pairs")
    assert report.sound, as_text(report)
    assert (report.pairs_read, report.alignment.verdict) == (2, "aligned")


@pytest.mark.parametrize("weather", WEATHER)
def test_weather_neither_raises_an_alarm_nor_hides_a_wrong_sign(weather: str, sound: Path) -> None:
    dataset = open_dataset("flying-chairs", sound / "flying-chairs", "train", WorldConfig())
    for number in (1, 4):
        sample = with_weather(dataset[number], weather, seed=number)
        assert alignment.judge(measure(sample, False, {})).verdict == "aligned"
        wrong = dataclasses.replace(sample, flow=sample.flow * np.float32([-1, 1]))
        assert "sign of u flipped" in alignment.judge(measure(wrong, False, {})).reason
        standing = dataclasses.replace(dataset[number], image2=dataset[number].image1, flow=0 * sample.flow)
        sums = measure(with_weather(standing, weather, seed=number), False, {})
        assert alignment.judge(sums).verdict == "undecided"


# ---- the injected mistakes ---------------------------------------------------------------------------------


def each_flow(change: Callable[[np.ndarray], np.ndarray], pattern: str = "*.flo") -> Plant:
    """Apply a change to the flow of every matching file."""

    def plant(files: Files) -> None:
        for path in files(pattern):
            flow, valid = read_flow(path)
            changed = np.ascontiguousarray(change(flow))
            write_flow(path, changed, valid if changed.shape == flow.shape else None)

    return plant


def each_image(pattern: str, change: Callable[[np.ndarray], np.ndarray]) -> Plant:
    def plant(files: Files) -> None:
        for path in files(pattern):
            write_image(path, np.ascontiguousarray(change(read_image(path))))

    return plant


def each_raw(pattern: str, change: Callable[[np.ndarray], np.ndarray]) -> Plant:
    """Apply a change to the raw BGR values of every PNG file."""

    def plant(files: Files) -> None:
        for path in files(pattern):
            cv2.imwrite(str(path), np.ascontiguousarray(change(cv2.imread(str(path), cv2.IMREAD_UNCHANGED))))

    return plant


def exchanged(first: str, second: str) -> Plant:
    """Swap the contents of two lists of files pairwise."""

    def plant(files: Files) -> None:
        for one, other in zip(files(first), files(second), strict=True):
            kept = one.read_bytes()
            one.write_bytes(other.read_bytes())
            other.write_bytes(kept)

    return plant


def copied(source: str, target: str, step: int = 0) -> Plant:
    """Overwrite each target file with the source file `step` places after it, if there is one."""

    def plant(files: Files) -> None:
        contents = [path.read_bytes() for path in files(source)]
        for place, path in enumerate(files(target)):
            if place + step < len(contents):
                path.write_bytes(contents[place + step])

    return plant


def relabelled(pattern: str, before: np.ndarray, after: np.ndarray) -> Plant:
    def plant(files: Files) -> None:
        table = np.zeros(256, np.uint8)
        table[before] = after
        for path in files(pattern):
            write_ids(path, table[read_ids(path)])

    return plant


def reencoded(pattern: str, before: str, after: str, flag: int) -> Plant:
    """Rewrite flow PNG files in another encoding, with `flag` in the third channel of valid pixels."""

    def plant(files: Files) -> None:
        for path in files(pattern):
            write_flow(path, *read_flow(path, before), after)
            raw = cv2.imread(str(path), cv2.IMREAD_UNCHANGED)
            raw[..., 0] = np.where(raw[..., 0] != 0, flag, 0)
            cv2.imwrite(str(path), raw)

    return plant


def drives_exchanged(files: Files) -> None:
    """Give the frames of one FlyingChairs sequence the flow of the other."""
    flows = files("data/*_flow.flo")
    contents = [path.read_bytes() for path in flows]
    for path, content in zip(flows, contents[3:] + contents[:3], strict=True):
        path.write_bytes(content)


def second_frame_after_next(files: Files) -> None:
    """Replace FlyingChairs' frame t + 1 by frame t + 2, except in the last pair of each sequence."""
    seconds = files("data/*_img2.ppm")
    for pair in (0, 1, 3, 4):
        seconds[pair].write_bytes(seconds[pair + 1].read_bytes())


def enlarged(flow: np.ndarray) -> np.ndarray:
    """Upsample half-resolution flow without scaling its values."""
    small = cv2.resize(flow, None, fx=0.5, fy=0.5, interpolation=cv2.INTER_AREA) / 2
    return cv2.resize(small, (WIDTH, HEIGHT), interpolation=cv2.INTER_LINEAR)


def with_ids(folder: str, ids: np.ndarray) -> Plant:
    """Add a KITTI folder in which every pair has the same ids."""

    def plant(files: Files) -> None:
        for path in files("image_2/*_10.png"):
            beside = path.parent.with_name(folder)
            beside.mkdir(exist_ok=True)
            write_ids(beside / path.name, ids)

    return plant


def one_pair_copied(files: Files) -> None:
    """Copy all files of KITTI's first pair over the second."""
    for one, other in zip(files("*/000000_1?.png"), files("*/000001_1?.png"), strict=True):
        other.write_bytes(one.read_bytes())


def one_flow_negated(files: Files) -> None:
    path = files("*.flo")[2]
    write_flow(path, -read_flow(path)[0])


def scaled_raw(raw: np.ndarray) -> np.ndarray:
    """Make KITTI flow read as 64 times its true length."""
    wide = (raw[..., 1:].astype(np.int64) - 32768) * 64 + 32768
    return np.dstack([raw[..., :1], wide.clip(0, 65535)]).astype(np.uint16)


def inverted(raw: np.ndarray) -> np.ndarray:
    """Invert the validity channel of KITTI flow."""
    return np.dstack([1 - raw[..., :1], raw[..., 1:]])


def inverted_without_noc(files: Files) -> None:
    each_raw("flow_occ/*.png", inverted)(files)
    shutil.rmtree(files("flow_noc")[0])


def blended(colors: np.ndarray) -> np.ndarray:
    half = cv2.resize(colors, None, fx=0.5, fy=0.5, interpolation=cv2.INTER_LINEAR)
    return cv2.resize(half, (WIDTH, HEIGHT), interpolation=cv2.INTER_LINEAR)


def palette_swapped(files: Files) -> None:
    """Swap the labels of the two frames of each VIPER pair."""
    exchanged("cls/*/*0.png", "cls/*/*1.png")(files)


def labels_of_label_ids(files: Files) -> None:
    table = np.zeros(256, np.uint8)
    table[VIPER_IDS] = LABEL_IDS
    for path in files("cls/*/*.png"):
        palette = np.zeros((256, 3), np.uint8)
        palette[:32] = VIPER_PALETTE[:32]
        write_palette(path, table[read_ids(path)], palette)


def shifted(pixels: int) -> Callable[[np.ndarray], np.ndarray]:
    """Return the image that a second stereo camera would take of a plane."""
    return lambda image: np.roll(image, -pixels, axis=1)


SIZE = np.array([WIDTH, HEIGHT], np.float32)
UNKNOWN_COLOURS = r"damaged .*unknown colors"


class Planted(NamedTuple):
    """A mistake, with its dataset, the function that injects it, and the check's expected output."""

    dataset: str
    plant: Plant
    named: str
    of_the_world: bool = False
    """Use the driving scenes, because a plane looks the same from a second stereo camera."""


PLANTED = {
    "u and v exchanged": Planted("sintel", each_flow(lambda f: f[..., ::-1]), "better: u and v swapped"),
    "both signs": Planted("flying-chairs", each_flow(np.negative), "better: .*both signs flipped"),
    "sign of u": Planted("viper", each_flow(lambda f: f * np.float32([-1, 1]), pattern="*.npz"), "sign of u"),
    "sign of v": Planted(
        "flying-things", each_flow(lambda f: f * np.float32([1, -1]), pattern="*.pfm"), "sign of v"
    ),
    "twice as long": Planted("sintel", each_flow(lambda f: 2 * f), "better: 0.5 times as long"),
    "a tenth too short": Planted(
        "viper", each_flow(lambda f: f * np.float32(0.9), pattern="*.npz"), "better: 1.1 times"
    ),
    "half resolution, enlarged": Planted(
        "flying-things", each_flow(enlarged, pattern="*.pfm"), "better: 2 times"
    ),
    "half resolution": Planted("sintel", each_flow(lambda f: f[::2, ::2]), r"size .*is 80x48 .* is 160x96"),
    "in parts of the frame": Planted(
        "flying-things",
        each_flow(lambda f: f / SIZE, pattern="*.pfm"),
        "better: in parts of the frame's width",
    ),
    "rows upside down": Planted(
        "flying-things", each_flow(lambda f: f[::-1], pattern="*.pfm"), "rows in reverse order"
    ),
    "KITTI scale missing": Planted(
        "kitti", each_raw("flow_*/*.png", scaled_raw), "better: 1/64 times as long"
    ),
    "KITTI read, Virtual KITTI written": Planted(
        "kitti",
        reencoded("flow_*/*.png", "kitti", "virtual-kitti", 1),
        "better: Virtual KITTI's png encoding",
    ),
    "Virtual KITTI read, KITTI written": Planted(
        "virtual-kitti",
        reencoded("forwardFlow/*/*.png", "virtual-kitti", "kitti", 65535),
        "better: KITTI's png",
    ),
    "KITTI channels exchanged": Planted(
        "kitti", each_raw("flow_occ/*.png", lambda raw: raw[..., ::-1]), "damaged .*third channel holds"
    ),
    "KITTI validity inverted": Planted(
        "kitti", each_raw("flow_*/*.png", inverted), "damaged .*valid here and not in flow_occ"
    ),
    "validity inverted, no flow_noc": Planted(
        "kitti",
        inverted_without_noc,
        "but the frames do: .*validity is inverted",
    ),
    "flow of 8 bits": Planted(
        "kitti", each_raw("flow_occ/*.png", lambda raw: (raw // 257).astype(np.uint8)), "damaged .*16-bit RGB"
    ),
    "flow_noc for flow_occ": Planted(
        "kitti", exchanged("flow_noc/*.png", "flow_occ/*.png"), "not in flow_occ"
    ),
    "flow_noc of the next pair": Planted("kitti", copied("flow_noc/*.png", "flow_noc/*.png", 1), "flow_noc"),
    "frames exchanged": Planted("kitti", exchanged("image_2/*_10.png", "image_2/*_11.png"), "frames swapped"),
    "frame off by one: flow of the next pair": Planted(
        "sintel", copied("flow/*/*.flo", "flow/*/*.flo", 1), "better: flow of the pair before"
    ),
    "frame off by one: second frame after next": Planted(
        "flying-chairs", second_frame_after_next, "better: second frame from frame 1 of the pair after"
    ),
    "second frame is the first": Planted(
        "viper", copied("img/*/*0.png", "img/*/*1.png"), "better: zero flow"
    ),
    "flow of other scenes": Planted("flying-chairs", drives_exchanged, "flow not aligned"),
    "flow of one pair alone": Planted("flying-chairs", one_flow_negated, "misfit .*signs flipped"),
    "backward flow for forward": Planted(
        "virtual-kitti", copied("backwardFlow/*/*.png", "forwardFlow/*/*.png"), "frames swapped"
    ),
    "both signs, in both directions of time": Planted(
        "flying-things-subset", each_flow(np.negative), "better: .*both signs flipped"
    ),
    "HD1K scale missing": Planted(
        "hd1k", each_raw("flow_occ/*.png", scaled_raw), "better: 1/64 times as long"
    ),
    "Spring's flow at the frames' resolution": Planted(
        "spring", each_flow(lambda f: f[::2, ::2], pattern="*.flo5"), "size .*expected .*twice"
    ),
    "wrong camera": Planted(
        "virtual-kitti",
        each_image("rgb/*/*.jpg", shifted(28)),
        "estimated from the frames .*another camera",
        True,
    ),
    "second frame of the right camera": Planted(
        "kitti", each_image("image_2/*_11.png", shifted(20)), "flow not aligned: better"
    ),
    "frames mirrored": Planted(
        "flying-things",
        each_image("frames_cleanpass/*/*/*/*/*.png", lambda image: image[:, ::-1]),
        "mirrored left to right",
    ),
    "labelTrainIds for labelIds": Planted(
        "kitti",
        relabelled("semantic/*.png", LABEL_IDS, TRAIN_IDS),
        "hold Cityscapes labelTrainIds",
    ),
    "VIPER ids for labelIds": Planted(
        "kitti", relabelled("semantic/*.png", LABEL_IDS, VIPER_IDS), "hold VIPER ids"
    ),
    "labelIds for VIPER ids": Planted("viper", labels_of_label_ids, "hold Cityscapes labelIds"),
    "labels of the frames exchanged": Planted("viper", palette_swapped, "labels not aligned"),
    "labels off by one frame": Planted(
        "virtual-kitti",
        copied("classSegmentation/*/*.png", "classSegmentation/*/*.png", 1),
        "labels not aligned: better: .*labels of the pair before",
    ),
    "label colours blue first": Planted(
        "virtual-kitti", each_raw("classSegmentation/*/*.png", lambda raw: raw[..., ::-1]), UNKNOWN_COLOURS
    ),
    "label colours blended": Planted(
        "virtual-kitti", each_raw("classSegmentation/*/*.png", blended), UNKNOWN_COLOURS
    ),
    "labels of half resolution": Planted(
        "kitti", each_raw("semantic/*.png", lambda raw: raw[::2, ::2]), r"size .*semantic.* is 80x48"
    ),
    "instances blue first": Planted(
        "viper", each_raw("inst/*/*.png", lambda raw: raw[..., ::-1]), "damaged .*red channel"
    ),
    "instances of 8 bits": Planted(
        "kitti", with_ids("instance", np.ones((HEIGHT, WIDTH), np.uint8)), "damaged .*8 bits per pixel"
    ),
    "moving objects inverted": Planted(
        "kitti",
        with_ids("obj_map", (np.arange(HEIGHT * WIDTH) > 999).reshape(HEIGHT, WIDTH).astype(np.uint8)),
        "misfit .*moving objects: inverted",
    ),
    "a pair under another number": Planted("kitti", one_pair_copied, "copied .*frames of pair 000000"),
    "occlusion inverted": Planted(
        "sintel", each_raw("occlusions/*/*.png", lambda raw: 255 - raw), "occlusion not aligned: .*inverted"
    ),
}
"""The injected mistakes by name."""


def test_thirty_kinds_of_mistakes_are_covered() -> None:
    assert len(PLANTED) >= 30
    assert {planted.dataset for planted in PLANTED.values()} == set(WRITERS)


@pytest.mark.parametrize("kind", PLANTED)
def test_each_wrong_reading_is_named(kind: str, tmp_path: Path, sound: Path) -> None:
    dataset, plant, named, of_the_world = PLANTED[kind]
    root = tmp_path / dataset
    if of_the_world:
        synthesize(root, dataset, train=6, val=0, size=(96, 160), seed=3, progress=False)
    else:
        shutil.copytree(sound / dataset, root)

    def files(pattern: str) -> list[Path]:
        found = sorted(root.rglob(pattern))
        assert found, f"nothing to plant in: {pattern}"
        return found

    plant(files)
    report = checked(dataset, root)
    assert not report.sound, as_text(report)
    problems = [f"{bad.kind} {bad.path} {bad.detail}" for bad in report.problems]
    assert any(re.search(named, line) for line in (*problems, *report.contradictions)), as_text(report)
