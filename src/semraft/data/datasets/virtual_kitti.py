"""Virtual KITTI 2.0.3: five rendered scenes in ten variants at 1242x375, with full ground truth.

This module does not read Virtual KITTI 1.3.1, whose files look similar but are encoded differently.
"""

import functools
from pathlib import Path

import numpy as np

from semraft.data.datasets import pairs
from semraft.data.files.formats import read_flow
from semraft.data.labels.taxonomy import virtual_kitti_instances
from semraft.sample import Choose, FlowDataset, LabelTable, Pair
from semraft.sample.datasets import files_to_read
from semraft.storage.table_rows import SPACES, as_damaged, find_header, read_lines, rows_below

VALIDATION_SCENES = ("Scene02",)
"""The scenes held out for validation. The dataset has no official split.

The ten variants of a scene follow the same route, so a split by frame or variant would leak training data.
Scene02 is the smallest scene, with 233 of 2126 frames. It shows a town, a crossing and other traffic from a
moving car.
"""

LABEL_TABLE: LabelTable = "virtual-kitti-colours"
FILES = {
    "image1": ("rgb", "rgb_{:05d}.jpg", 0),
    "image2": ("rgb", "rgb_{:05d}.jpg", 1),
    "flow": ("forwardFlow", "flow_{:05d}.png", 0),
    "backward_flow": ("backwardFlow", "backwardFlow_{:05d}.png", 1),
    "labels1": ("classSegmentation", "classgt_{:05d}.png", 0),
    "labels2": ("classSegmentation", "classgt_{:05d}.png", 1),
    "instances1": ("instanceSegmentation", "instancegt_{:05d}.png", 0),
    "instances2": ("instanceSegmentation", "instancegt_{:05d}.png", 1),
}
"""For each field: the modality, the file name, and the offset of its frame within the pair (i, i + 1).

The forward flow of frame i leads to frame i + 1, and the last frame has none. The backward flow of frame i
leads to frame i - 1, and the first frame has none.
"""

BOX_COLUMNS = ("frame", "cameraID", "trackID", "isMoving")
READERS: pairs.Readers = dict.fromkeys(("instances1", "instances2"), virtual_kitti_instances)


def index(root: Path, split: str) -> FlowDataset:
    """Virtual KITTI 2: rendered driving in ten variants, with full ground truth for both frames.

    Pair ids have the form `Scene01/clone/Camera_0/00000`. All variants of a scene share one `scene`, because
    they are not independent. Only the rgb and forwardFlow archives are required. The fields of an archive
    that is not unpacked are omitted from the samples.

    Args:
        root: The folder that holds Scene01, Scene02 and so on, or one folder per archive
            (vkitti_2.0.3_rgb/Scene01), or a mixture of both layouts.
        split: `val` for `VALIDATION_SCENES`, or `train` for the other scenes. Both include all variants.
    """
    candidate_homes = {
        modality: _home(root, f"frames/{modality}", modality) for modality, _, _ in FILES.values()
    }
    homes = {modality: home for modality, home in candidate_homes.items() if home}
    for modality in ("rgb", "forwardFlow"):
        if modality not in homes:
            raise ValueError(
                f"virtual-kitti: found neither {root}/SceneXX/VARIANT/frames/{modality} nor "
                f"{root}/vkitti_2.0.3_{modality}/SceneXX/VARIANT/frames/{modality}. "
                "Pass the folder that the archives were unpacked into."
            )
    boxes = _home(root, "bbox.txt", "textgt") if "instanceSegmentation" in homes else None
    drives = {
        (scene.name, variant.name)
        for home in (homes["rgb"], homes["forwardFlow"])
        for scene in pairs.subfolders(home, r"Scene\d\d")
        if (scene.name in VALIDATION_SCENES) == (split == "val")
        for variant in pairs.subfolders(scene)
    }
    listing, candidates = pairs.new_listing(), []
    for scene, variant in sorted(drives):
        folders = {
            modality: home / scene / variant / "frames" / modality / "Camera_0"
            for modality, home in homes.items()
        }
        image_numbers = pairs.frame_numbers(listing, folders["rgb"], r"rgb_(\d{5})\.jpg")
        flow_numbers = pairs.frame_numbers(listing, folders["forwardFlow"], r"flow_(\d{5})\.png")
        for frame in sorted(flow_numbers | image_numbers - {max(image_numbers, default=0)}):
            files = {
                role: folders[modality] / name.format(frame + offset)
                for role, (modality, name, offset) in FILES.items()
                if modality in folders
            }
            if boxes:
                files["moving1"] = boxes / scene / variant / "bbox.txt"
            name = f"{scene}/{variant}/Camera_0/{frame:05d}"
            candidates.append(Pair(id=name, scene=f"virtual-kitti/{scene}", files=files))
    return pairs.make_dataset("virtual-kitti", split, candidates, listing, _read, label_table=LABEL_TABLE)


def _home(root: Path, content: str, archive: str) -> Path | None:
    """Return the folder whose scenes hold `content`: the archive's folder, the root, or None."""
    homes = (root / f"vkitti_2.0.3_{archive}", root / f"vkitti_2.0.3_{archive}.tar", root)
    return next((home for home in homes if any(home.glob(f"Scene??/*/{content}"))), None)


def _read(pair: Pair, choose: Choose) -> pairs.Fields:
    files = files_to_read(pair)
    arrays, part = pairs.read_frames(pair, choose, "virtual-kitti", READERS, label_table=LABEL_TABLE)
    if "backward_flow" in files:
        backward = read_flow(files["backward_flow"], "virtual-kitti", part)
        arrays["backward_flow"], arrays["backward_valid"] = backward
    if "moving1" in files:
        frame = int(files["flow"].stem[-5:])
        tracks = _cached_tracks(files["moving1"].absolute(), files["moving1"].stat().st_mtime_ns)
        moving_tracks = tracks.get((frame, 0), frozenset())
        # The instance maps store trackID + 1.
        arrays["moving1"] = np.isin(arrays["instances1"], [track + 1 for track in moving_tracks])
    return arrays, part


def read_moving_tracks(path: Path) -> dict[tuple[int, int], frozenset[int]]:
    """Read the ids of the moving tracks for each (frame, camera) from a bbox.txt file."""
    moving: dict[tuple[int, int], set[int]] = {}
    with as_damaged(path):
        lines = read_lines(path)
        if (header := find_header(lines, BOX_COLUMNS, SPACES)) is None:
            raise ValueError(f"is not a bounding box table with the columns {', '.join(BOX_COLUMNS)}")
        for row in rows_below(path, lines, header, (*header.cells, *BOX_COLUMNS)):
            if (is_moving := row.flag("isMoving")) is None:
                raise row.fault("has no isMoving")
            if is_moving:
                frame, camera, track = (int(row.get(name)) for name in BOX_COLUMNS[:3])
                moving.setdefault((frame, camera), set()).add(track)
    return {place: frozenset(tracks) for place, tracks in moving.items()}


@functools.lru_cache(maxsize=64)
def _cached_tracks(path: Path, modified_ns: int) -> dict[tuple[int, int], frozenset[int]]:
    """Read each version of a bbox.txt file once, because all pairs of a drive share it."""
    return read_moving_tracks(path)
