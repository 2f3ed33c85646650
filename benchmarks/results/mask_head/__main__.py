"""Train the mask head of RAFT's convex upsampling with the original study's settings, or with one change.

    python -m benchmarks.results.mask_head FOLDER v1-seed1 --weights raft-small.pth
    python -m benchmarks.results.mask_head FOLDER "published*" --weights raft-sintel.pth --store

Only the head learns, on stored states of a network. FOLDER keeps these states and the runs, and the same
command resumes. runs.py has the settings, and benchmarks/results/divergence.md has the results.
"""

import argparse
import fnmatch
from pathlib import Path

import torch
from benchmarks.results.mask_head.curves import describe_outcome, store_run
from benchmarks.results.mask_head.runs import RUNS
from benchmarks.results.mask_head.training import train
from benchmarks.results.tables import add_store_option
from threadpoolctl import threadpool_limits

import semraft
from semraft.runtime import keep_freed_memory


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("runs", nargs="+", help="The names of the runs, or patterns.")
    parser.add_argument("--weights", required=True, help="RAFT large for `published*`, otherwise RAFT small.")
    parser.add_argument(
        "--threads",
        type=int,
        choices=(1, 2, 3, 6),
        default=1,
        help="The number of crops to compute at a time.",
    )
    add_store_option(parser)
    options = parser.parse_args()
    names = []
    for pattern in options.runs:
        if not (matches := fnmatch.filter(RUNS, pattern)):
            parser.error(f"unknown run {pattern}: choose from {', '.join(RUNS)}")
        names += matches
    has_mask_head = semraft.load(options.weights, device="cpu").mask_head is not None
    for name in names:
        if RUNS[name].is_published != has_mask_head:
            parser.error(
                f"the run {name} needs the --weights of RAFT {'small' if has_mask_head else 'large'}"
            )
    keep_freed_memory()
    torch.set_flush_denormal(True)  # Collapsed weights would otherwise be slow to compute.
    # The threads of torch and NumPy would wait for each other.
    torch.set_num_threads(1)
    threadpool_limits(1)
    for name in names:
        try:
            curve = train(name, RUNS[name], options.folder, options.weights, options.threads)
        except (OSError, ValueError) as error:
            parser.exit(1, f"error: {error}\n")
        print(name, describe_outcome(curve))
        if options.store:
            store_run(name, curve)


if __name__ == "__main__":
    main()
