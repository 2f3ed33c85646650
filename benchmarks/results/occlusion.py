"""Score the occlusion masks and an occlusion head, and time `mask=flow`, for benchmarks/results/heads.md.

    python -m benchmarks.results.occlusion scores WEIGHTS [--sintel ROOT] [--first 0]
    python -m benchmarks.results.occlusion times VIPER_ROOT

WEIGHTS is a run of the recipe `occlusion-head`. VIPER_ROOT holds 1080p frames, such as those of
`semraft data synthesize VIPER_ROOT --layout viper --train 4 --val 1 --size 1080 1920`.

On one core of an AMD EPYC, `mask=flow` raises the time to load a 288 x 960 crop from 104 to 117 ms. A step of
RAFT small with label warping takes 5.3 s with it, and 5.9 s with `mask=forward-backward`.

A mask should not hide the network's errors from a loss. Of the visible pixels of `world` where raft-small.pth
is wrong by more than 3 px, `mask=flow` marks 0.8 %, the head 19.4 % and the forward-backward check 38.7 %.
"""

import argparse
import time
from collections import defaultdict
from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path

import cv2
import numpy as np
import torch

import semraft
from semraft.config import changed, with_terms
from semraft.config.recipes import RECIPES
from semraft.data.derived_occlusion import with_derived_occlusion
from semraft.data.loader import training_sample
from semraft.models.raft import RAFT
from semraft.ops.occlusion import forward_backward, occlusion_mask, out_of_frame
from semraft.runtime import keep_freed_memory
from semraft.sample import FlowSample
from semraft.training.state import initial_state
from semraft.training.step import training_step

PAIRS = 40
ITERATIONS = 12
WRONG_PX = 3.0
"""A flow is wrong if its endpoint error is larger than this."""
WARP_ERROR = 20.0
"""The control marks the pixels whose mean color difference along the predicted flow is larger than this."""


@torch.no_grad()
def print_scores(name: str, model: RAFT, samples: Iterable[FlowSample]) -> None:
    """Print one row per mask. The F1 is the mean over pairs, and the other scores pool all pixels."""
    counts = defaultdict(list)
    for sample in samples:
        batch = semraft.collate([sample])
        images = batch.image1, batch.image2
        prediction = model(*images, num_updates=ITERATIONS, keep="last")
        flow = prediction.flow
        backward = model.backward_flow(batch.image2, prediction, ITERATIONS, image1=batch.image1)
        warped, stays = semraft.warp(batch.image2, flow)
        masks = {
            "mask=flow": semraft.losses.occlusion_from_flow(*images, batch.flow, batch.valid),
            "head": occlusion_mask(prediction.occlusion),
            "forward-backward check": forward_backward(flow, backward),
            "warping error": stays & ((warped - batch.image1).abs().mean(1) > WARP_ERROR),
            "all pixels": batch.valid,
        }
        inside = batch.valid & ~out_of_frame(batch.flow)
        wrong = inside & ~batch.occluded1 & ((flow - batch.flow).norm(dim=1) > WRONG_PX)
        groups = torch.cat([inside, inside & batch.occluded1, wrong, batch.valid & ~inside])
        for method, mask in masks.items():
            counts[method].append(torch.cat([groups & mask, groups[1:]]).sum((1, 2)).tolist())
    for method, rows in counts.items():
        marked, hits, removed, leaving_hits, covered, wrong, leaving = np.array(rows).T
        f1 = np.mean(2 * hits / np.maximum(marked + covered, 1))
        ratios = (hits, marked), (hits, covered), (removed, wrong), (leaving_hits, leaving)
        scores = [f1, *(part.sum() / whole.sum() for part, whole in ratios)]
        print(f"| {name} | {method} | {' | '.join(f'{100 * score:.1f}' for score in scores)} |", flush=True)


def time_in_turns(calls: dict[str, Callable[[int], object]], repeats: int) -> None:
    """Print the mean CPU time of each call, after one call that warms it up."""
    times_s = defaultdict(list)
    for number in range(repeats + 1):
        for name, call in calls.items():
            started = time.process_time()
            call(number)
            times_s[name].append(time.process_time() - started)
    for name, values in times_s.items():
        print(f"{name}: {1000 * np.mean(values[1:]):.0f} ms", flush=True)


def print_times(root: Path) -> None:
    """Time the loading of a sample, a step of RAFT small with its loading, and the head."""
    config = changed(
        RECIPES["viper-baseline"].config, model={"arch": "small", "weights": ""}, precision="float32"
    )
    plain = semraft.open_dataset("viper", root)
    datasets = {"forward-backward": plain, "flow": with_derived_occlusion(plain)}
    configs = {mask: with_terms(config, f"label-warp:1,mask={mask}") for mask in datasets}
    states = {mask: initial_state(configs[mask], torch.device("cpu")) for mask in datasets}

    def load(mask: str, number: int) -> FlowSample:
        return training_sample(number, 0, [datasets[mask]], [1.0], config.data).sample

    def step(mask: str, number: int) -> None:
        batch = semraft.collate([load(mask, number)])
        training_step(states[mask], batch, configs[mask])

    time_in_turns({f"loading, mask={mask}": partial(load, mask) for mask in datasets}, PAIRS)
    time_in_turns({f"step, mask={mask}": partial(step, mask) for mask in datasets}, 3)

    model = semraft.raft_small().add_heads(["warp-occlusion"], seed=0).eval()
    pair = semraft.collate([load("flow", 0)])
    with torch.no_grad():
        calls = {
            "flow": lambda _: model(pair.image1, pair.image2, ITERATIONS, keep="last", with_heads=False),
            "head": lambda _: model.occlusion_head(pair.image1, pair.image2, pair.flow),
        }
        time_in_turns(calls, 3)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("table", choices=("scores", "times"))
    parser.add_argument("path", type=Path)
    parser.add_argument("--sintel", type=Path, help="A folder in Sintel's layout, with the final pass.")
    parser.add_argument("--first", type=int, default=0, help="The first validation pair of `world`.")
    arguments = parser.parse_args()
    torch.set_num_threads(1)
    cv2.setNumThreads(0)
    keep_freed_memory()
    if arguments.table == "times":
        print_times(arguments.path)
        return
    model = semraft.load(arguments.path).eval()
    print("| data | mask | F1 | precision | recall | wrong visible pixels marked | leaving pixels marked |")
    print("| --- " * 7 + "|")
    if arguments.sintel:
        print_scores("Sintel", model, semraft.open_dataset("sintel-final", arguments.sintel, "train"))
    world = semraft.open_dataset("world", split="val", size=(160, 320))
    print_scores("world", model, (world[arguments.first + index] for index in range(PAIRS)))


if __name__ == "__main__":
    main()
