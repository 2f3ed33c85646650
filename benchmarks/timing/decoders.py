"""Time the flow with each decoder's objects in turn with the default, for docs/heads.md.

    python -m benchmarks.timing.decoders --data FOLDER RUN ...

The times are the mean CPU times of `semraft.predict` on the pairs of KITTI 2015, on one thread.
"""

import argparse
import os
import time
from pathlib import Path

os.environ.setdefault("OMP_NUM_THREADS", "1")

import cv2
import numpy as np
from benchmarks.results.scene_geometry import kitti_samples
from benchmarks.results.tables import print_header, print_row

import semraft
from semraft import runtime
from semraft.models.network import FlowNetwork
from semraft.sample import FlowSample


def time_pair(model: FlowNetwork, sample: FlowSample) -> float:
    start = time.process_time()
    semraft.predict(model, sample.image1, sample.image2, objects="decoder" if model.heads else None)
    return time.process_time() - start


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--data", type=Path, required=True)
    parser.add_argument("runs", type=Path, nargs="+")
    options = parser.parse_args()
    cv2.setNumThreads(1)
    runtime.keep_freed_memory()
    models = {"the default": semraft.load()} | {run.name: semraft.load(run) for run in options.runs}
    samples = kitti_samples(options.data)
    for model in models.values():  # The first call loads the kernels.
        time_pair(model, samples[0])
    times_s = np.mean([[time_pair(model, sample) for model in models.values()] for sample in samples], axis=0)
    print_header("weights", "CPU seconds per pair", "ratio")
    for name, time_s in zip(models, times_s, strict=True):
        print_row(name, f"{time_s:.2f}", f"{time_s / times_s[0]:.1f}")


if __name__ == "__main__":
    main()
