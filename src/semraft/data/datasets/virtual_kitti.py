"""Virtual KITTI 2.0.3: five rendered scenes in ten variants; 1242x375; everything known for both frames.

Not for Virtual KITTI 1.3.1, whose files look alike and mean something else.
"""

import functools
from itertools import product
from pathlib import Path

import numpy as np

from semraft.data.datasets import pairs
from semraft.data.files.formats import read_flow
from semraft.data.taxonomy import LabelTable, read_labels, virtual_kitti_instances
from semraft.sample import Choose, DamagedFile, FlowDataset, Pair
from semraft.storage.records import read_text

VALIDATION_SCENES = ("Scene02",)
"""There is no official split. Scenes are held out whole: the ten variants drive the same way past the same
houses, so a split by frame or variant would validate on what was trained on. Scene02, 233 of 2126 frames, is
the smallest; it shows a town, a crossing and other traffic from a moving car."""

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
"""Field -> modality, file name, and which frame's file belongs to the pair (i, i + 1): i + 0 or i + 1.

Forward flow of frame i leads to i + 1 and is absent for the last frame; backward flow of i leads to i - 1
and is absent for the first."""

READERS: pairs.Readers = {
    **dict.fromkeys(("labels1", "labels2"), functools.partial(read_labels, table=LABEL_TABLE)),
    **dict.fromkeys(("instances1", "instances2"), virtual_kitti_instances),
}


def index(root: Path, split: str, cameras: tuple[int, ...] = (0,)) -> FlowDataset:
    """Virtual KITTI 2: rendered driving in ten variants, everything known for both frames.

    `val` is VALIDATION_SCENES, `train` the other scenes, in all variants. Root holds Scene01, Scene02, ...,
    or a folder for each archive (vkitti_2.0.3_rgb/Scene01, ...), or some of both. An archive that was not
    unpacked at all is left out of the samples, unless it is rgb or forwardFlow. Camera 0 only by default:
    camera 1 is the right eye of the same moments. Ids are `Scene01/clone/Camera_0/00000`; a scene's variants
    are one `scene`, as they are not independent.

    Raises:
        ValueError: No rgb frames or no forward flow there.
    """
    found = {modality: _home(root, f"frames/{modality}", modality) for modality, _, _ in FILES.values()}
    homes = {modality: home for modality, home in found.items() if home}
    for modality in ("rgb", "forwardFlow"):
        if modality not in homes:
            raise ValueError(
                f"virtual-kitti: found neither {root}/SceneXX/VARIANT/frames/{modality} nor "
                f"{root}/vkitti_2.0.3_{modality}/SceneXX/VARIANT/frames/{modality}. "
                "Give the folder that the archives were unpacked into."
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
    for (scene, variant), camera in product(sorted(drives), cameras):
        folders = {
            modality: home / scene / variant / "frames" / modality / f"Camera_{camera}"
            for modality, home in homes.items()
        }
        shown = pairs.frame_numbers(listing, folders["rgb"], r"rgb_(\d{5})\.jpg")
        flowing = pairs.frame_numbers(listing, folders["forwardFlow"], r"flow_(\d{5})\.png")
        for frame in sorted(flowing | shown - {max(shown, default=0)}):
            files = {
                role: folders[modality] / name.format(frame + offset)
                for role, (modality, name, offset) in FILES.items()
                if modality in folders
            }
            if boxes:
                files["moving1"] = boxes / scene / variant / "bbox.txt"
            name = f"{scene}/{variant}/Camera_{camera}/{frame:05d}"
            candidates.append(Pair(id=name, scene=f"virtual-kitti/{scene}", files=files))
    return pairs.make_dataset("virtual-kitti", split, candidates, listing, _read, label_table=LABEL_TABLE)


def _home(root: Path, content: str, archive: str) -> Path | None:
    """The folder of the SceneXX that have this content: root, the archive's own folder, or None."""
    homes = (root / f"vkitti_2.0.3_{archive}", root / f"vkitti_2.0.3_{archive}.tar", root)
    return next((home for home in homes if any(home.glob(f"Scene??/*/{content}"))), None)


def _read(pair: Pair, choose: Choose) -> pairs.Fields:
    files = pair.files
    arrays, part = pairs.read_frames(pair, choose, "virtual-kitti", READERS)
    if "backward_flow" in files:
        backward = read_flow(files["backward_flow"], "virtual-kitti", part)
        arrays["backward_flow"], arrays["backward_valid"] = backward
    if "moving1" in files:
        frame, camera = int(files["flow"].stem[-5:]), int(files["flow"].parent.name[-1])
        moving_tracks = read_moving_tracks(files["moving1"]).get((frame, camera), frozenset())
        # Instances are the file's numbers, trackID + 1.
        arrays["moving1"] = np.isin(arrays["instances1"], [track + 1 for track in moving_tracks])
    return arrays, part


@functools.lru_cache(maxsize=64)
def read_moving_tracks(path: Path) -> dict[tuple[int, int], frozenset[int]]:
    """(frame, camera) -> trackIDs that move, from a bbox.txt; one file serves a drive's hundreds of pairs.

    Raises:
        DamagedFile: It lacks a column, or a row that is not numbers and True or False.
    """
    header, *rows = read_text(path).splitlines() or [""]
    columns = header.split()
    moving: dict[tuple[int, int], set[int]] = {}
    try:
        places = [columns.index(name) for name in ("frame", "cameraID", "trackID", "isMoving")]
        for row in rows:
            values = row.split()
            frame, camera, track, is_moving = (values[place] for place in places)
            if {"True": True, "False": False, "1": True, "0": False}[is_moving]:
                moving.setdefault((int(frame), int(camera)), set()).add(int(track))
    except (ValueError, IndexError, KeyError) as error:
        raise DamagedFile(path, f"is not a bounding box table with isMoving: {error}") from error
    return {place: frozenset(tracks) for place, tracks in moving.items()}
