"""Time SEA-RAFT S in turn with ptlflow 0.4.2, which must be installed, for benchmarks/results/weights.md.

    python -m benchmarks.timing.sea_raft --data FOLDER

Both libraries predict the same KITTI pair with the same random weights and the default threads.
"""

import tempfile
from pathlib import Path

import numpy as np
import tyro
from benchmarks.timing.peers import time_in_turn, warm_up
from benchmarks.timing.workloads import images
from benchmarks.tools.sea_raft_worker import Ours, Reference


def main(data: Path, size: tuple[int, int] = (376, 1248), rounds: int = 3) -> None:
    """Print the median wall times, and the range of the speedup over the rounds."""
    with tempfile.TemporaryDirectory() as folder:
        weights = Path(folder, "random.ckpt")
        reference = Reference("s", weights)
        ours = Ours("s", weights)
    frames = [image[0].permute(1, 2, 0).byte().numpy() for image in images(size, data)]
    runs = {"semraft": lambda: ours.pair(frames)["flow"], "ptlflow": lambda: reference.pair(frames)["flow"]}
    warm_up(runs)
    seconds = time_in_turn(runs, rounds)
    for name, times_s in seconds.items():
        print(f"{name}: {np.median(times_s):.2f} s")
    ratios = np.divide(seconds["ptlflow"], seconds["semraft"])
    print(f"speedup: {ratios.min():.1f} to {ratios.max():.1f}")


if __name__ == "__main__":
    tyro.cli(main)
