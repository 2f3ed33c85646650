"""Measure the CPU time that each head adds to RAFT small, on one thread at 376 x 1248 with 12 iterations.

    python -m benchmarks.timing.heads

The networks run in turn, and each ratio is the median over the rounds.
"""

import time
from statistics import median

import torch

import semraft
from semraft import runtime

ROUNDS = 5


@torch.inference_mode()
def time_forward(model: torch.nn.Module, images: torch.Tensor) -> float:
    started_s = time.process_time()
    model(*images, num_updates=12, keep="last")
    return time.process_time() - started_s


def main() -> None:
    torch.set_num_threads(1)
    runtime.keep_freed_memory()
    images = 255 * torch.rand(2, 1, 3, 376, 1248)
    heads = ("segmentation", "warp-occlusion")
    models = [semraft.load(), *(semraft.load().add_heads([head], seed=0).eval() for head in heads)]
    _warm_up, *rounds = ([time_forward(model, images) for model in models] for _ in range(ROUNDS + 1))
    for index, head in enumerate(heads, start=1):
        ratio = median(times_s[index] / times_s[0] for times_s in rounds)
        print(f"{head}: {100 * (ratio - 1):+.1f} %")


if __name__ == "__main__":
    main()
