"""Compare `--objects detect` on key frames with detecting in every frame, for docs/how-to/objects.md.

    python -m benchmarks.timing.key_frames VIDEO [--first 90] [--frames 16] [--mask-model NAME]

The two take turns on each frame. This downloads the models.
"""

import argparse
import time
from itertools import islice
from pathlib import Path

import av
import numpy as np

from semraft import ObjectOptions
from semraft.objects import Tracker, open_objects


def main() -> None:
    """Print the CPU time per frame of both, and the intersection over union of their masks."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("video", type=Path)
    parser.add_argument("--first", type=int, default=90)
    parser.add_argument("--frames", type=int, default=16)
    parser.add_argument("--mask-model", default=ObjectOptions().mask_model, help="for the key frames")
    arguments = parser.parse_args()
    with av.open(str(arguments.video)) as video:
        wanted = islice(video.decode(video=0), arguments.first, arguments.first + arguments.frames)
        images = [frame.to_ndarray(format="rgb24") for frame in wanted]
    every = open_objects("detect", None)
    keys = open_objects("detect", None, ObjectOptions(mask_model=arguments.mask_model))
    for source in (every, keys):  # The first call is slower.
        source.instances(0, images[0])
    tracker, seconds, overlaps = Tracker(), np.zeros(2), []
    for number, image in enumerate(images):
        started_s = time.process_time()
        detected = every.instances(number, image).ids > 0
        between_s = time.process_time()
        carried = tracker.follow(keys, number, image).ids > 0
        seconds += between_s - started_s, time.process_time() - between_s
        overlaps.append((detected & carried).sum() / max((detected | carried).sum(), 1))
    every_s, keys_s = seconds / len(images)
    print(f"CPU time per frame: {every_s:.1f} s, and {keys_s:.1f} s with key frames ({keys_s / every_s:.2f})")
    print(f"IoU of all masks: {np.mean(overlaps):.2f}, and {min(overlaps):.2f} in the worst frame")


if __name__ == "__main__":
    main()
