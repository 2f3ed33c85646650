"""Write small files and datasets with the real folder and file names, and provide the expected values.

Frames are 9 x 6 (width x height). The top row is sky, which is invalid in every format that can mark it.
"""

import struct
from pathlib import Path

import cv2
import numpy as np
import pytest

from semraft.data.files.formats import write_flow
from semraft.data.files.masks import write_mask
from semraft.data.files.pictures import write_ids, write_image, write_palette
from semraft.data.labels.taxonomy import VIPER_PALETTE

HEIGHT, WIDTH = 6, 9


def enlarge_frames(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make all functions of this module write frames that are large enough for a network."""
    monkeypatch.setitem(globals(), "HEIGHT", 64)
    monkeypatch.setitem(globals(), "WIDTH", 72)


def flow_field(shift_px: float = 0.0) -> np.ndarray:
    """Return an asymmetric flow that is 0 in the top row and exact in float16 and in steps of 1/64 pixel."""
    rows, columns = np.mgrid[0:HEIGHT, 0:WIDTH].astype(np.float32)
    flow = np.stack([1.25 - columns / 4 + shift_px, rows / 2 - 0.75], axis=-1)
    flow[0] = 0
    return flow


def valid_mask() -> np.ndarray:
    valid = np.ones((HEIGHT, WIDTH), dtype=bool)
    valid[0] = False
    return valid


def color_image(number: int, height: int | None = None, width: int | None = None) -> np.ndarray:
    """Return a uniform image with red 200, blue 30, and the frame number encoded in green.

    JPEG compression changes it by only a few levels.
    """
    return np.full((height or HEIGHT, width or WIDTH, 3), (200, 2 * number % 200, 30), dtype=np.uint8)


def two_classes(sky: object, left: object, right: object) -> np.ndarray:
    """Return a map with one value in the top row and, below it, two values that meet at column 4."""
    values = np.zeros((HEIGHT, WIDTH, np.size(sky)), dtype=np.uint8)
    values[:, :4], values[:, 4:], values[0] = left, right, sky
    return values


def write_viper(root: Path, split: str, sequence: str, flow_frames: list[int], suffix: str = ".jpg") -> None:
    """Write the flow of the given frames, and the images, classes and instances of each pair."""
    folders = {kind: root / split / kind / sequence for kind in ("img", "cls", "inst", "flow")}
    for folder in folders.values():
        folder.mkdir(parents=True, exist_ok=True)
    for frame in flow_frames:
        write_flow(folders["flow"] / f"{sequence}_{frame:05d}.npz", flow_field(), valid_mask())
        for number in (frame, frame + 1):
            stem = f"{sequence}_{number:05d}"
            write_image(folders["img"] / f"{stem}{suffix}", color_image(number))
            thing = 25 if number == frame else 20  # A van in the first frame, a person in the second.
            write_palette(folders["cls"] / f"{stem}.png", two_classes(2, 3, thing)[..., 0], VIPER_PALETTE)
            write_image(
                folders["inst"] / f"{stem}.png", two_classes((2, 0, 0), (3, 0, 0), (thing, 3, number))
            )


def write_virtual_kitti(homes: dict[str, Path], scene: str, variant: str, camera: int, frames: int) -> None:
    """Write all modalities of one drive. `homes` holds the folder of each modality and of textgt."""

    def folder(modality: str) -> Path:
        path = homes[modality] / scene / variant / "frames" / modality / f"Camera_{camera}"
        path.mkdir(parents=True)
        return path

    places = {modality: folder(modality) for modality in VIRTUAL_KITTI_MODALITIES}
    for frame in range(frames):
        write_image(places["rgb"] / f"rgb_{frame:05d}.jpg", color_image(frame))
        colors = two_classes((90, 200, 255), (100, 60, 100), (0, 139, 139) if frame % 2 else (255, 127, 80))
        write_image(places["classSegmentation"] / f"classgt_{frame:05d}.png", colors)
        instances = two_classes(0, 3, 8 + frame)[..., 0]
        write_ids(places["instanceSegmentation"] / f"instancegt_{frame:05d}.png", instances)
        if frame + 1 < frames:
            path = places["forwardFlow"] / f"flow_{frame:05d}.png"
            write_flow(path, flow_field(), valid_mask(), "virtual-kitti")
        if frame > 0:
            path = places["backwardFlow"] / f"backwardFlow_{frame:05d}.png"
            write_flow(path, -flow_field(shift_px=frame / 4), valid_mask(), "virtual-kitti")
    header = "frame cameraID trackID left right top bottom number_pixels truncation_ratio occupancy_ratio"
    rows = ["0 0 2 0 3 1 5 20 0.0 1.0 False", "0 0 7 4 8 1 5 25 0.0 1.0 True"]
    rows += ["1 0 2 0 3 1 5 20 0.0 1.0 True", "0 1 2 0 3 1 5 20 0.0 1.0 True"]
    (homes["textgt"] / scene / variant).mkdir(parents=True, exist_ok=True)
    (homes["textgt"] / scene / variant / "bbox.txt").write_text(
        "\n".join([f"{header} isMoving", *rows]) + "\n"
    )


VIRTUAL_KITTI_MODALITIES = ("rgb", "forwardFlow", "backwardFlow", "classSegmentation", "instanceSegmentation")


def write_kitti(training: Path, numbers: list[int], image_folder: str = "image_2") -> None:
    """Write images, flow_occ and flow_noc. For KITTI 2015 (image_2), also write obj_map and the labels."""
    kinds = [image_folder, "flow_occ", "flow_noc"]
    kinds += ["obj_map", "semantic", "instance"] if image_folder == "image_2" else []
    for kind in kinds:
        (training / kind).mkdir(parents=True, exist_ok=True)
    noc = valid_mask()
    noc[:, 0] = False
    for number in numbers:
        first = f"{number:06d}_10.png"
        write_image(training / image_folder / first, color_image(number))
        write_image(training / image_folder / f"{number:06d}_11.png", color_image(number + 50))
        write_flow(training / "flow_occ" / first, flow_field(), valid_mask(), "kitti")
        write_flow(training / "flow_noc" / first, flow_field(), noc, "kitti")
        if "obj_map" in kinds:
            write_ids(training / "obj_map" / first, two_classes(0, 0, 4)[..., 0])
            write_ids(training / "semantic" / first, two_classes(23, 7, 26)[..., 0])
            instances = two_classes(0, 0, 1)[..., 0].astype(np.uint16) * (26 * 256 + 5)
            instances[0] = 23 * 256  # The sky has a class but no instance.
            write_ids(training / "instance" / first, instances)


def write_flying_chairs(release: Path, parts: str) -> None:
    """Write one pair for each character of `parts`, which becomes the content of the split file."""
    data = release / "data"
    data.mkdir(parents=True)
    for number in range(1, len(parts) + 1):
        write_image(data / f"{number:05d}_img1.ppm", color_image(number))
        write_image(data / f"{number:05d}_img2.ppm", color_image(number + 50))
        write_flow(data / f"{number:05d}_flow.flo", flow_field())
    (release / "FlyingChairs_train_val.txt").write_text("\n".join(parts) + "\n")


def write_flying_things(root: Path, part: str, place: str, frames: list[int], camera: str = "left") -> None:
    """Write one sequence, clean and final. Every frame has forward and backward flow, even at the ends."""
    for rendering in ("clean", "final"):
        images = root / f"frames_{rendering}pass" / part / place / camera
        images.mkdir(parents=True)
        for frame in frames:
            write_image(images / f"{frame:04d}.png", color_image(frame))
    for direction, shift_px in (("Future", 0.0), ("Past", 0.5)):
        flows = root / "optical_flow" / part / place / f"into_{direction.lower()}" / camera
        flows.mkdir(parents=True)
        for frame in frames:
            name = f"OpticalFlowInto{direction}_{frame:04d}_{camera[0].upper()}.pfm"
            write_flow(flows / name, flow_field(shift_px), valid_mask())


def write_sintel(training: Path, scene: str, frames: int) -> None:
    """Write clean and final images, flow, occlusion masks (column 5) and invalid masks (top row)."""
    for kind in ("clean", "final", "flow", "occlusions", "invalid"):
        (training / kind / scene).mkdir(parents=True)
    occluded = np.zeros((HEIGHT, WIDTH), dtype=bool)
    occluded[:, 5] = True
    for frame in range(1, frames + 1):
        stem = f"frame_{frame:04d}"
        write_image(training / "clean" / scene / f"{stem}.png", color_image(frame))
        write_image(training / "final" / scene / f"{stem}.png", color_image(frame + 50))
        write_mask(training / "invalid" / scene / f"{stem}.png", ~valid_mask())
        if frame < frames:
            flow = flow_field()
            flow[0] = 7  # An ordinary value, which only the mask marks as invalid.
            write_flow(training / "flow" / scene / f"{stem}.flo", flow)
            write_mask(training / "occlusions" / scene / f"{stem}.png", occluded)


def _written(path: Path, image: np.ndarray) -> None:
    """Write a single-channel or BGR image as a PNG file, using only OpenCV."""
    path.parent.mkdir(parents=True, exist_ok=True)
    assert cv2.imwrite(str(path), image)


def write_flying_things_subset(part: Path, first: int, frames: int, camera: str = "left") -> None:
    """Write one clean sequence. The last frame has no forward flow, and the first has no backward flow."""
    occluded = np.zeros((HEIGHT, WIDTH), np.uint8)
    occluded[:, 5] = 255
    for frame in range(first, first + frames):
        name = f"{frame:07d}"
        _written(part / f"image_clean/{camera}/{name}.png", color_image(frame)[..., ::-1])
        for direction, partner, shift_px in (("future", frame + 1, 0.0), ("past", frame - 1, 0.5)):
            if first <= partner < first + frames:
                place = f"{camera}/into_{direction}"
                flow = np.where(valid_mask()[..., None], flow_field(shift_px), np.nan).astype("<f4")
                path = part / "flow" / place / f"{name}.flo"
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(struct.pack("<fii", 202021.25, WIDTH, HEIGHT) + flow.tobytes())
                _written(part / "flow_occlusions" / place / f"{name}.png", occluded)


def write_hd1k(root: Path, drive: int, frames: list[int]) -> None:
    """Write one drive. Every frame has a flow file, including the last."""
    raw = np.rint(64 * flow_field() + 2**15)
    for frame in frames:
        name = f"{drive:06d}_{frame:04d}.png"
        _written(root / "hd1k_input/image_2" / name, color_image(frame)[..., ::-1])
        stored = np.dstack([valid_mask(), raw[..., 1], raw[..., 0]]).astype(np.uint16)
        _written(root / "hd1k_flow_gt/flow_occ" / name, stored)


def write_spring(root: Path, scene: str, frames: int) -> None:
    """Write one scene with both cameras and both flow directions.

    Each pixel has four flow values. The upper left one is `flow_field`, and the others are 10, 20 and 30 px
    larger. The upper left value is unknown at row 2, column 3, and all four are unknown in the top row.
    Column 5 is occluded, and the lower right pixel leaves the frame.
    """
    matches = np.zeros((HEIGHT, WIDTH, 3), np.uint8)
    matches[:, 5, 2] = matches[-1, -1, 1] = 255
    for camera in ("left", "right"):
        for frame in range(1, frames + 1):
            image = color_image(frame + 50 * (camera == "right"))[..., ::-1]
            _written(root / "train" / scene / f"frame_{camera}/frame_{camera}_{frame:04d}.png", image)
            for direction, partner, shift_px in (("FW", frame + 1, 0.0), ("BW", frame - 1, 0.5)):
                if 1 <= partner <= frames:
                    name = f"{direction}_{camera}"
                    stored = np.repeat(np.repeat(flow_field(shift_px), 2, 0), 2, 1)
                    stored[::2, 1::2] += 10
                    stored[1::2, ::2] += 20
                    stored[1::2, 1::2] += 30
                    stored[:2] = stored[4, 6, 1] = np.nan
                    path = root / "train" / scene / f"flow_{name}/flow_{name}_{frame:04d}.flo5"
                    path.parent.mkdir(parents=True, exist_ok=True)
                    with pytest.importorskip("h5py").File(path, "w") as file:
                        file.create_dataset("flow", data=stored, compression="gzip", compression_opts=5)
                    kind = f"matchmap_flow_{name}"
                    _written(root / "train" / scene / f"maps/{kind}/{kind}_{frame:04d}.png", matches)


def png16(path: Path, red: int, green: int, blue: int, height: int = 5, width: int = 8) -> Path:
    """Write a 16-bit RGB PNG file of one color, using only OpenCV."""
    cv2.imwrite(str(path), np.full((height, width, 3), (blue, green, red), np.uint16))
    return path


def cut_off(path: Path) -> None:
    """Truncate a file to its first 60 %, as an interrupted download does."""
    path.write_bytes(path.read_bytes()[: path.stat().st_size * 6 // 10])


def write_tree(name: str, root: Path) -> None:
    match name:
        case "viper":
            write_viper(root, "train", "001", [10])
        case "virtual-kitti":
            archives = ("rgb", "forwardFlow", "backwardFlow", "classSegmentation", "instanceSegmentation")
            write_virtual_kitti(dict.fromkeys((*archives, "textgt"), root), "Scene01", "clone", 0, 2)
        case "kitti":
            write_kitti(root / "training", [3])
        case "flying-chairs":
            write_flying_chairs(root, "1")
        case "flying-things":
            write_flying_things(root, "TRAIN", "A/0000", [6, 7])
        case "sintel":
            write_sintel(root / "training", "alley_1", frames=2)
        case "flying-things-subset":
            write_flying_things_subset(root / "train", 0, frames=2)
        case "hd1k":
            write_hd1k(root, 0, [10, 11])
        case "spring":
            write_spring(root, "0001", frames=2)
