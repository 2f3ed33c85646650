"""Score the time to collision of approaching cars on synthetic drives.

    python -m benchmarks.results.time_to_collision [--drives 40] [--frames 20] [--split val] [--network]

A `Stream` gets each frame with its true instances. The drives are those of `draw_footage` whose camera looks
ahead. A car counts if it is at least 20 px high and reaches the camera's plane within 5 s. A missing time is
an infinite error.
"""

import argparse
import warnings
from itertools import count, islice

import numpy as np

import semraft
from semraft.data.labels.taxonomy import COMMON_CLASSES
from semraft.data.synthetic.world.drive import draw_footage, drive

SEED, SIZE = 54, (288, 512)
MIN_HEIGHT_PX, MAX_TIME_S = 20, 5.0


def main() -> None:
    """Print the median relative error for all cars, and for those that are and are not cut by the border."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--drives", type=int, default=40)
    parser.add_argument("--frames", type=int, default=20)
    parser.add_argument("--split", choices=("train", "val"), default="val")
    parser.add_argument("--network", action="store_true", help="refine the network's flow instead of DIS")
    arguments = parser.parse_args()
    warnings.simplefilter("ignore", semraft.SemraftWarning)
    model, errors = semraft.load(), {"whole": [], "cut": []}
    ahead = (index for index in count() if abs(draw_footage(SEED, index).motion.yaw_deg) < 20)
    for index in islice(ahead, arguments.drives):
        stream = None
        for truth in drive(SEED, index, SIZE, arguments.split, frames=arguments.frames):
            sample = truth.sample
            if stream is None:
                stream = semraft.Stream(
                    model, fast=not arguments.network, frames_per_s=truth.footage.frames_per_s
                )
                stream.push(sample.image1, sample.instances1)
            for one in stream.push(sample.image2, sample.instances2).objects:
                left, top, right, bottom = one.box
                pixels = np.zeros(SIZE, bool)
                pixels[top:bottom, left:right] = one.mask
                is_car = one.is_labeled and COMMON_CLASSES[sample.labels1[pixels][0]].name == "car"
                if (
                    is_car
                    and bottom - top >= MIN_HEIGHT_PX
                    and (true_s := truth.time_to_collision_s(pixels)) <= MAX_TIME_S
                ):
                    kind = "whole" if min(left, top, SIZE[1] - right, SIZE[0] - bottom) > 0 else "cut"
                    errors[kind].append(abs((one.time_to_collision_s or np.inf) / true_s - 1))
    for kind, values in {"all": errors["whole"] + errors["cut"], **errors}.items():
        print(f"{kind}: {len(values)} cars in all pairs, median error {np.median(values or [np.nan]):.1%}")


if __name__ == "__main__":
    main()
