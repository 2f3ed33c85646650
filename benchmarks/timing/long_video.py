"""Measure how the time and memory of `semraft predict` grow with the length of a video.

    python -m benchmarks.timing.long_video [FRAMES ...]

The frames are small and the network runs one iteration, so that decoding and encoding are a visible part of
the cost. Each length runs in its own process. Time is linear if the cost of an added frame stays the same.
"""

import argparse
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import av
import cv2
import numpy as np

HEIGHT, WIDTH = 64, 96


def write_video(path: Path, frames: int) -> None:
    """Write an MPEG-4 video of a texture that moves by 3 px per frame."""
    noise = np.random.default_rng(0).integers(0, 256, (HEIGHT // 4, WIDTH // 4, 3), np.uint8)
    texture = cv2.resize(noise, (WIDTH, HEIGHT), interpolation=cv2.INTER_CUBIC)
    with av.open(str(path), "w") as container:
        stream = container.add_stream("mpeg4", 25)
        stream.height, stream.width = HEIGHT, WIDTH
        for number in range(frames):
            frame = av.VideoFrame.from_ndarray(np.roll(texture, 3 * number, axis=1), format="rgb24")
            container.mux(stream.encode(frame))
        container.mux(stream.encode(None))


def measure(video: Path) -> tuple[float, float]:
    """Write the overlay of a video, and return the CPU time in seconds and the peak memory in MB."""
    command = [sys.executable, "-m", "semraft", "predict", str(video), "--device", "cpu"]
    command += ["--overlay", str(video.with_name("overlay.mp4"))]
    command += ["--num-updates", "1", "--start", "zero", "--finish", "none"]
    with tempfile.TemporaryFile("w+") as log:
        process = subprocess.Popen(command, stdout=log, stderr=log, env=os.environ | {"OMP_NUM_THREADS": "1"})
        _, status, usage = os.wait4(process.pid, 0)
        if status:
            log.seek(0)
            raise RuntimeError(log.read())
    return usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024


def main() -> None:
    """Print one row per video length."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("frames", type=int, nargs="*", default=[20, 500, 2000])
    lengths = sorted(set(parser.parse_args().frames))
    print("| frames | CPU time (s) | per added frame (ms) | peak memory (MB) |\n| --- | --- | --- | --- |")
    with tempfile.TemporaryDirectory() as folder:
        video, before = Path(folder, "clip.mp4"), None
        write_video(video, 2)
        measure(video)  # The first run compiles the Numba kernels.
        for frames in lengths:
            write_video(video, frames)
            time_s, memory_mb = measure(video)
            added = "" if before is None else f"{1000 * (time_s - before[1]) / (frames - before[0]):.1f}"
            print(f"| {frames} | {time_s:.1f} | {added} | {memory_mb:.0f} |", flush=True)
            before = frames, time_s


if __name__ == "__main__":
    main()
