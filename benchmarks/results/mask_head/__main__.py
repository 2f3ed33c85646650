"""Train the mask head of RAFT's convex upsampling with the original study's settings, or with one change.

    python -m benchmarks.results.mask_head FOLDER v1-seed1 --weights raft-small.pth
    python -m benchmarks.results.mask_head FOLDER "*" --weights raft-small.pth --store

Only the head learns, on stored states of RAFT small. FOLDER keeps these states and the runs, and the same
command resumes. runs.py has the settings, and docs/divergence.md and docs/answer.md have the results.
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

from semraft.runtime import keep_freed_memory


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("runs", nargs="+", help="The names of the runs, or patterns.")
    parser.add_argument("--weights", required=True, help="The RAFT small whose states a new FOLDER gets.")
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
    keep_freed_memory()
    torch.set_flush_denormal(True)  # Collapsed weights would otherwise be slow to compute.
    # The threads of torch and NumPy would wait for each other.
    torch.set_num_threads(1)
    threadpool_limits(1)
    for name in names:
        try:
            result = train(name, RUNS[name], options.folder, options.weights, options.threads)
        except (OSError, ValueError) as error:
            parser.exit(1, f"error: {error}\n")
        print(name, describe_outcome(result["curve"]))
        if options.store:
            store_run(name, result)


if __name__ == "__main__":
    main()
