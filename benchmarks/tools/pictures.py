"""Draw the images of the manual from synthetic scenes.

    python -m benchmarks.tools.pictures [--report demo/report.html]

With `--report`, Chromium also takes a screenshot of the first screen of a report, which `make demo` writes.
"""

import argparse
import os
import shutil
import subprocess
import tempfile
from contextlib import chdir
from itertools import islice
from pathlib import Path
from unittest import mock

import av
import cv2
import numpy as np
from benchmarks.tools.footage import Footage, Motion, drive
from benchmarks.tools.rendered_car import render_car
from benchmarks.tools.wheel_check import find_block, find_commands

import semraft
from semraft.cli import demo_drive
from semraft.cli.main import run
from semraft.inference.estimator.hints import Hints
from semraft.inference.estimator.scene.cars import stage
from semraft.inference.estimator.scene.choice.proposals import add_labels, match_pair, propose
from semraft.inference.estimator.scene.inputs import SceneInputs
from semraft.inference.objects.sources import objects_of_sample
from semraft.ops.classical_flow import opencv_flow
from semraft.sample import FlowSample
from semraft.sample.geometry.types import SceneOptions

PICTURES = Path(__file__).parents[2] / "docs" / "pictures"
TILE_PX = 440
CROSSINGS = (5, 7, 10, 12, 22, 25, 29, 30, 34)
"""The first streets of `render_street` in which a crossing vehicle is in plain view."""
MAX_ERROR_PX = 10
DEPTH_STEPS_M = (3, 5, 10, 20, 40, 80)


def save(name: str, tiles: dict[str, np.ndarray], columns: int, tile_px: int = TILE_PX) -> None:
    """Write captioned images as one sheet."""
    framed = []
    for caption, image in tiles.items():
        image = cv2.resize(
            image, (tile_px, tile_px * len(image) // image.shape[1]), interpolation=cv2.INTER_AREA
        )
        image = cv2.copyMakeBorder(image, 24, 3, 3, 3, cv2.BORDER_CONSTANT, value=(255, 255, 255))
        framed.append(
            cv2.putText(image, caption, (4, 17), cv2.FONT_HERSHEY_SIMPLEX, 0.5, (0, 0, 0), 1, cv2.LINE_AA)
        )
    sheet = np.vstack(
        [np.hstack(framed[start : start + columns]) for start in range(0, len(framed), columns)]
    )
    cv2.imwrite(str(PICTURES / name), sheet[..., ::-1], [cv2.IMWRITE_JPEG_QUALITY, 85])


def colors(flow: np.ndarray, sample: FlowSample) -> np.ndarray:
    """Color a flow on the scale of the ground truth. Longer vectors are clipped to avoid dark bands."""
    limit_px = float(np.percentile(np.abs(sample.flow), 97))
    lengths_px = np.linalg.norm(flow, axis=2, keepdims=True)
    return semraft.flow_to_image(np.ascontiguousarray(flow / np.maximum(lengths_px, limit_px)), None, 1.001)


def scored(caption: str, flow: np.ndarray, sample: FlowSample) -> str:
    return f"{caption}: EPE {semraft.evaluate_flow(flow, sample.flow, sample.valid)['epe']:.1f} px"


def gray(values: np.ndarray) -> np.ndarray:
    return cv2.cvtColor(np.uint8(255 * values), cv2.COLOR_GRAY2RGB)


def heat(values: np.ndarray) -> np.ndarray:
    return cv2.applyColorMap(np.uint8(255 * values.clip(0, 1)), cv2.COLORMAP_MAGMA)[..., ::-1]


def draw_depth(depth_m: np.ndarray) -> np.ndarray:
    """Color a depth map, and draw its scale at the bottom, where the hood has no depth."""
    shown_m = depth_m.copy()
    height, width = depth_m.shape
    lefts = np.linspace(0, width, len(DEPTH_STEPS_M), endpoint=False, dtype=int) + 30
    for left, step_m in zip(lefts, DEPTH_STEPS_M, strict=True):
        shown_m[-32:-10, left : left + 44] = step_m
    image = heat(np.nan_to_num(np.sqrt(DEPTH_STEPS_M[0] / shown_m))).copy()
    for left, step_m in zip(lefts, DEPTH_STEPS_M, strict=True):
        origin = (left + 52, height - 14)
        cv2.putText(
            image, f"{step_m} m", origin, cv2.FONT_HERSHEY_SIMPLEX, 0.7, (255, 255, 255), 1, cv2.LINE_AA
        )
    return image


def render_street(index: int) -> FlowSample:
    footage = Footage(motion=Motion(speed=9.0), frames_per_s=10.0)
    return next(drive(57, index, (256, 640), "val", footage=footage)).sample


def outliers_pct(flow: np.ndarray, sample: FlowSample) -> float:
    return semraft.evaluate_flow(flow, sample.flow, sample.valid)["fl"]


def comparison() -> None:
    """Draw DIS and the default on the first street, and print how typical its result is."""
    model = semraft.load()
    results = []
    ratios = []
    for sample in map(render_street, CROSSINGS):
        dis = opencv_flow(sample.image1, sample.image2)
        default = np.asarray(semraft.predict(model, sample.image1, sample.image2))
        results.append((sample, {"DIS": dis, "semraft": default}))
        ratios.append(outliers_pct(default, sample) / outliers_pct(dis, sample))
    print("Outliers relative to DIS:", np.round(ratios, 2))
    sample, flows = results[0]
    tiles = {"ground truth": colors(sample.flow, sample), "image 1": sample.image1}
    for name, flow in flows.items():
        errors_px = np.linalg.norm(flow - sample.flow, axis=2) * sample.valid
        tiles[f"{name}: {outliers_pct(flow, sample):.1f} % outliers"] = colors(flow, sample)
        tiles[f"error of {name}, from 0 (black) to {MAX_ERROR_PX} px"] = heat(errors_px / MAX_ERROR_PX)
    save("comparison.jpg", tiles, 2, 520)


def stages(index: int) -> None:
    """Draw the proposals of one pair, and what is selected from them."""
    sample = render_street(index)
    images, objects = (sample.image1, sample.image2), objects_of_sample(sample)
    input_flow = np.asarray(semraft.predict(semraft.load(), *images, finish="none"))
    matched = match_pair(SceneInputs(*images, input_flow, objects, Hints()), SceneOptions())
    plain = propose(matched, Hints(), SceneOptions())
    proposals = add_labels(plain, objects, Hints(), SceneOptions())
    _, _, static, road, _, near = (
        (targets - proposals.pair.pixels).transpose(1, 2, 0) for targets in proposals.candidates
    )
    scene = semraft.estimate_scene(*images, input_flow, objects)
    tiles = {
        "image 1; orange: moving": np.where(
            scene.moving[..., None], images[0] // 2 + np.uint8([127, 70, 0]), images[0]
        ),
        "ground truth": colors(sample.flow, sample),
        scored("input flow", input_flow, sample): colors(input_flow, sample),
        "proposal: the static scene": colors(static, sample),
        "proposal: the road": colors(road, sample),
        "proposal: objects as rigid bodies": colors(near, sample),
        scored("selected", scene.flow, sample): colors(scene.flow, sample),
        "confidence": gray(scene.confidence),
        "inverse depth": gray((scene.inverse_depth / np.percentile(scene.inverse_depth, 99)).clip(0, 1)),
    }
    save("stages.jpg", tiles, 3)


def failure(index: int) -> None:
    """Draw a pair on which the refinement fails: glossy cars on flat asphalt at night."""
    footage = Footage(
        motion=Motion(speed=14.0), frames_per_s=10.0, condition="night", flat_asphalt=True, gloss=0.4
    )
    sample = next(drive(57, index, (256, 640), "val", footage=footage)).sample
    scene = semraft.inference.estimate(semraft.load(), sample.image1, sample.image2, None).scene
    tiles = {
        "image 1, brightened for display": np.uint8(255 * np.sqrt(sample.image1 / 255)),
        "ground truth": colors(sample.flow, sample),
        scored("result", scene.flow, sample): colors(scene.flow, sample),
        "confidence": gray(scene.confidence),
    }
    save("failure.jpg", tiles, 2)


def read_frame(video: str, number: int) -> np.ndarray:
    with av.open(video) as container:
        return next(islice(container.decode(video=0), number, None)).to_ndarray(format="rgb24")


def overlay(frame: int) -> None:
    """Process the manual's example drive, and draw one frame with its flow, its overlay and its depth."""
    with tempfile.TemporaryDirectory() as folder, chdir(folder):
        for command in find_commands("docs/predict.md", "data synthesize"):
            assert run(command) == 0, command
        image = read_frame("drive.mp4", frame)
        drawn = read_frame("flow.mp4", frame)
        flow = np.load(f"flow/drive_{frame:06d}.npy")
        depth = np.load(f"flow/drive_{frame:06d}_depth.npy")
    tiles = {
        "drive.mp4": image,
        "flow.mp4, given the true labels and camera": drawn,
        "flow": semraft.flow_to_image(flow),
        "depth; black: not measured": draw_depth(depth),
    }
    save("overlay.jpg", tiles, 2, 720)


def demo(frame: int) -> None:
    """Draw a frame of the demo's drive beside its overlay."""
    with tempfile.TemporaryDirectory() as folder:
        demo_drive.predict_drive(Path(folder, "drive"), "cpu")
        tiles = {
            "the demo's synthetic drive": read_frame(f"{folder}/drive/{demo_drive.VIDEO}", frame),
            "semraft's overlay, given the true labels and camera": read_frame(
                f"{folder}/drive/{demo_drive.OVERLAY}", frame
            ),
        }
    save("demo.jpg", tiles, 2, demo_drive.SIZE[1])


def first_flow() -> None:
    """Run the README's first example, and keep its image."""
    with tempfile.TemporaryDirectory() as folder, chdir(folder):
        exec(find_block("README.md", "semraft.predict("), {})
        shutil.copy("flow.png", PICTURES / "first-flow.png")


def car() -> None:
    """Show the fit of a car's shape to a rendered car that leaves the image."""
    first, second = (render_car(frame, -3.0, 6.9, np.pi, 0.9, (376, 1000)) for frame in (0, 1))
    arguments = first.image, second.image, None, first.objects()
    without = semraft.estimate_scene(*arguments, options=SceneOptions(car_shape=False))
    with mock.patch.object(stage, "paint_shadow", wraps=stage.paint_shadow) as painted:
        shaped = semraft.estimate_scene(*arguments)
    _, view, fitted = painted.call_args.args
    surface = view.surface(fitted.state, view.rays(np.indices(first.mask.shape)[::-1].reshape(2, -1)))
    faces = ((surface.faces + 1) * (surface.gaps_m < 0)).reshape(first.mask.shape).astype(np.uint8)
    edges = cv2.morphologyEx(faces, cv2.MORPH_GRADIENT, np.ones((2, 2))) > 0
    tiles = {
        "image 1": first.image,
        "image 2": second.image,
        "the fitted shape": np.where(edges[..., None], np.uint8([255, 230, 0]), first.image),
    }
    flows = {
        "ground truth": first.flow,
        "with the mask's outline": without.flow,
        "with the shape": shaped.flow,
    }
    for name, flow in flows.items():
        lengths = cv2.convertScaleAbs(np.linalg.norm(flow, axis=2), alpha=1.1)
        tiles[f"length of the flow: {name}"] = cv2.applyColorMap(lengths, cv2.COLORMAP_TURBO)[..., ::-1]
    save("car.jpg", {name: tile[150:, :TILE_PX] for name, tile in tiles.items()}, 3)


def first_screen(report: Path) -> None:
    """Take a screenshot of the opening of a report, down to the legends of its pictures."""
    with tempfile.TemporaryDirectory() as folder:
        flags = ["--headless", "--disable-gpu", "--disable-background-networking", "--hide-scrollbars"]
        flags += [f"--user-data-dir={folder}", "--window-size=1280,796", f"--screenshot={folder}/screen.png"]
        flags += ["--no-sandbox"] if hasattr(os, "geteuid") and os.geteuid() == 0 else []
        subprocess.run(
            [shutil.which("chromium") or "chromium", *flags, report.resolve().as_uri()],
            check=True,
            capture_output=True,
        )
        cv2.imwrite(
            str(PICTURES / "report.jpg"), cv2.imread(f"{folder}/screen.png"), [cv2.IMWRITE_JPEG_QUALITY, 80]
        )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--report", type=Path)
    options = parser.parse_args()
    comparison()
    car()
    stages(7)
    failure(0)
    overlay(38)
    demo(17)
    first_flow()
    if options.report:
        first_screen(options.report)


if __name__ == "__main__":
    main()
