"""The test frames of each benchmark, and the files that a submission must hold."""

from pathlib import Path

import cv2
import numpy as np

SIZE = (64, 72)
FRAMES = {
    "kitti": [f"testing/image_2/00000{scene}_{frame}.png" for scene in (0, 7) for frame in (10, 11)],
    "kitti-2012": [f"testing/colored_0/00000{scene}_{frame}.png" for scene in (0, 7) for frame in (10, 11)],
    "sintel": [
        f"test/{rendering}/{scene}/frame_000{frame}.png"
        for rendering in ("clean", "final")
        for scene in ("market_1", "wall")
        for frame in (1, 2)
    ]
    + ["test/depth_viz/wall/frame_0001.png"],
    "spring": [
        f"test/0003/frame_{camera}/frame_{camera}_000{frame}.png"
        for camera in ("left", "right")
        for frame in (1, 2)
    ],
    "viper": [f"test/img/003/003_000{frame}.png" for frame in (28, 29, 30)],
}
FILES = {
    "kitti": ["flow/000000_10.png", "flow/000007_10.png"],
    "kitti-2012": ["000000_10.png", "000007_10.png"],
    "sintel": [
        f"{rendering}/{scene}/frame_0001.flo"
        for rendering in ("clean", "final")
        for scene in ("market_1", "wall")
    ],
    "spring": [
        f"0003/flow_{way}_{camera}/flow_{way}_{camera}_000{first}.flo5"
        for camera in ("left", "right")
        for way, first in (("FW", 1), ("BW", 2))
    ],
    "viper": ["003_00029.flo"],
}


def make_frames(root: Path, benchmark: str) -> None:
    rng = np.random.default_rng(5)
    for name in FRAMES[benchmark]:
        noise = rng.integers(0, 256, (8, 9, 3), dtype=np.uint8)
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        cv2.imwrite(str(root / name), cv2.resize(noise, SIZE[::-1], interpolation=cv2.INTER_CUBIC))
    if benchmark == "viper":
        (root / "flow_frames.txt").write_text("003_00029\n")
