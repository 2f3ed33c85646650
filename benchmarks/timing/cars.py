"""Time predictions with labels in turn with and without a car's shape, for docs/cars.md.

    python -m benchmarks.timing.cars --data FOLDER [--before CLONE/src]

With `--before`, the comparison is with another version, which has its shape turned on. The times are CPU
times on one thread. The script also reports whether both give the same flow.
"""

import argparse
import os
import subprocess
import sys
from pathlib import Path

import numpy as np
from benchmarks.results.tables import print_header, print_row

WORKER = """
import sys, time, zlib, cv2, semraft.runtime
from pathlib import Path
from semraft.inference.objects import InputFrames, open_objects, to_instances

cv2.setNumThreads(1)
semraft.runtime.keep_freed_memory()
model = semraft.load()
options = {"car_shape": False} if sys.argv[2] == "off" else {}
kitti = Path(sys.argv[1], "kitti2015_pairs")
samples = list(semraft.open_dataset("kitti", kitti, "val"))
table = next(Path(sys.argv[1]).rglob("*0009_sync/tracking*.txt"))
frames = sorted(table.parent.glob("image_02/data/*"))
boxes = open_objects(str(table), InputFrames.of_images(frames, (375, 1242)))
streams = [semraft.Stream(model, fast=True, frames_per_s=10, **options) for _ in range(2)]
for line in sys.stdin:
    is_stream, labels, index = map(int, line.split())
    if is_stream:
        image = semraft.read_image(frames[index])
        objects = boxes.instances(frames[index], image) if labels else None
        start = time.process_time()
        result = streams[labels].push(image, objects)
        flow = image if result is None else result.flow
    else:
        one = samples[index % len(samples)]
        folder = "semantic" if labels == 2 else "instance"
        objects = to_instances(kitti / f"training/{folder}/{one.id}_10.png", one.valid.shape)
        start = time.process_time()
        flow = semraft.predict(model, one.image1, one.image2, objects=objects if labels else None, **options)
    print(time.process_time() - start, zlib.crc32(flow.tobytes()), flush=True)
"""
CASES = {
    "pairs without labels": (0, 0, 6),
    "pairs with masks": (0, 1, 12),
    "pairs with class maps": (0, 2, 12),
    "a stream without labels": (1, 0, 10),
    "a stream with boxes": (1, 1, 48),
}
"""Whether each case is a stream, its labels (none, instances or classes), and its number of timed calls."""
WARM_UP_CALLS = 3


def ask(worker: subprocess.Popen, *request: int) -> list[float]:
    print(*request, file=worker.stdin, flush=True)
    return list(map(float, worker.stdout.readline().split()))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--data", required=True)
    parser.add_argument("--before", help="The folder `src` of another version.")
    parser.add_argument("--cases", nargs="+", choices=CASES, default=list(CASES))
    options = parser.parse_args()
    here = Path(__file__).parents[2] / "src"
    other = (options.before, "on") if options.before else (here, "off")
    workers = [
        subprocess.Popen(
            [sys.executable, "-c", WORKER, options.data, shape],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            env=os.environ | {"PYTHONPATH": str(source), "OMP_NUM_THREADS": "1"},
        )
        for source, shape in (other, (here, "on"))
    ]
    print_header("CPU time per pair", "the other, s", "with the shape, s", "ratio", "same flow")
    for name in options.cases:
        *kind, count = CASES[name]
        answers = [
            [ask(worker, *kind, index) for worker in workers] for index in range(WARM_UP_CALLS + count)
        ]
        times_s, checksums = np.transpose(answers[WARM_UP_CALLS:])
        before_s, now_s = times_s.mean(axis=1)
        print_row(
            name, f"{before_s:.2f}", f"{now_s:.2f}", f"{now_s / before_s:.2f}", np.array_equal(*checksums)
        )
    for worker in workers:
        worker.communicate()


if __name__ == "__main__":
    main()
