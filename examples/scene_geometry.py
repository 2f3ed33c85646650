"""Predict the flow of a synthetic driving pair in three ways, print the scores, and draw the results.

    python examples/scene_geometry.py --out demo

The scene was selected to show what each step does. docs/accuracy.md has the scores on real frames.
"""

import argparse
from pathlib import Path

import cv2
import numpy as np

import semraft

SCENE, SIZE = 26, (288, 768)
PERSON, LARGE_VEHICLE = 8, 11
"""The first and last class id of the objects that may move."""


def captioned(image, text):
    """Put a line of text above an image, and a white border around it."""
    image = cv2.copyMakeBorder(image, 36, 4, 4, 4, cv2.BORDER_CONSTANT, value=(255, 255, 255))
    return cv2.putText(image, text, (6, 26), cv2.FONT_HERSHEY_SIMPLEX, 0.8, (0, 0, 0), 1, cv2.LINE_AA)


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--out", type=Path, default=Path("."), help="The folder for scene-geometry.jpg.")
    parser.add_argument("--scene", type=int, default=SCENE, help="The number of the scene, 0 to 999.")
    options = parser.parse_args()

    sample = semraft.open_dataset("world", split="val", size=SIZE)[options.scene]
    objects = np.where((sample.labels1 >= PERSON) & (sample.labels1 <= LARGE_VEHICLE), sample.instances1, 0)
    model, images = semraft.load(), (sample.image1, sample.image2)
    flows = {
        "network only": semraft.predict(model, *images, finish="none"),
        "with scene geometry": semraft.predict(model, *images, finish="rigid"),
        "with geometry and labels": semraft.predict(model, *images, objects=objects),
    }

    colors = np.random.default_rng(0).integers(0, 256, (objects.max() + 1, 3), np.uint8)
    labeled = np.where(objects[..., None] > 0, sample.image1 // 2 + colors[objects] // 2, sample.image1)
    full_color_px = float(np.percentile(np.linalg.norm(sample.flow, axis=2)[sample.valid], 95))
    top = [
        captioned(labeled, "frame 1 with its objects"),
        captioned(sample.image2, "frame 2"),
        captioned(
            semraft.flow_to_image(sample.flow, sample.valid, full_color_px), "ground-truth flow (black: none)"
        ),
    ]
    middle, bottom = [], []
    print(f"{'one synthetic driving pair':28}{'EPE px':>8}{'Fl %':>8}")
    for name, flow in flows.items():
        scores = semraft.evaluate_flow(flow, sample.flow, sample.valid)
        print(f"{name:28}{scores['epe']:8.2f}{scores['fl']:8.1f}")
        error_px = np.linalg.norm(flow - sample.flow, axis=2) * sample.valid
        shade = np.uint8(255 - 25.5 * error_px.clip(max=10))
        middle.append(captioned(semraft.flow_to_image(flow, sample.valid, full_color_px), name))
        bottom.append(
            captioned(np.dstack([np.full_like(shade, 255), shade, shade]), f"error: {scores['epe']:.2f} px")
        )

    options.out.mkdir(parents=True, exist_ok=True)
    path = options.out / "scene-geometry.jpg"
    sheet = np.vstack([np.hstack(row) for row in (top, middle, bottom)])
    cv2.imwrite(str(path), cv2.resize(sheet, None, fx=0.7, fy=0.7, interpolation=cv2.INTER_AREA)[..., ::-1])
    print(f"image: {path.resolve()}")


if __name__ == "__main__":
    main()
