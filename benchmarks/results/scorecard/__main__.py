"""Score the flow on a sample of all real footage, and exit with 1 if it is worse than the stored scores.

    python -m benchmarks.results.scorecard --data FOLDER [--groups night dashcams] [--seed N | --store]

The method makes choices, so the lowest bit of a few pixels can move a score. `--seed` changes such bits.
`--store` scores the true frames and several of these seeds, and their scatter gives the limits.
"""

import argparse
import multiprocessing
import os
import sys
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

os.environ.update(OMP_NUM_THREADS="1", SEMRAFT_CORES="1")  # Each core scores its own cases.

from benchmarks.results.scorecard.cases import GROUPS, SUBFOLDERS, Frames, prepare_worker
from benchmarks.results.scorecard.limits import STORED_RUNS, Scores, compare, load_runs, store_runs
from benchmarks.results.tables import add_store_option, print_header, print_row

MAX_WORKERS = 8


def score_groups(groups: list[str], frames: Frames, pool: ProcessPoolExecutor) -> Scores:
    started = {
        (group, str(case)): pool.submit(GROUPS[group].score, frames, case)
        for group in groups
        for case in GROUPS[group].cases
    }
    return {
        (group, measure, case): float(score)
        for (group, case), future in started.items()
        for measure, score in future.result().items()
    }


def report(scores: Scores) -> bool:
    """Print each score beside its stored one, and return whether all are within their limits."""
    lines = compare(scores, load_runs())
    print_header("group", "measure", "case", "score", "stored", "noise", "")
    for line in lines:
        print_row(
            *line.key, *(f"{number:.2f}" for number in (line.score, line.stored, line.noise)), line.verdict
        )
    failed = [line for line in lines if line.has_failed]
    print(f"\nThe scorecard has {len(lines)} scores, of which {len(failed)} are beyond their limits.")
    for line in failed:
        print(f"{line.verdict}: {'; '.join(line.key)}: {line.score:.2f} against {line.stored:.2f}")
    if any(line.verdict == "better" for line in lines):
        print("Some scores are better than the stored ones. Run with --store to guard that gain.")
    return not failed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--data", type=Path, required=True)
    parser.add_argument("--groups", nargs="+", choices=GROUPS, default=list(GROUPS))
    parser.add_argument("--seed", type=int, default=0, help="Default: 0, which changes no pixel.")
    parser.add_argument("--workers", type=int, default=min(os.cpu_count() or 1, MAX_WORKERS))
    add_store_option(parser)
    options = parser.parse_args()
    if missing := [name for name in SUBFOLDERS if not (options.data / name).is_dir()]:
        parser.error(f"{options.data} lacks {', '.join(missing)}: benchmarks/README.md lists their sources")
    if options.store and options.seed:
        parser.error("--store chooses its own seeds: omit --seed")

    context = multiprocessing.get_context("spawn")
    with ProcessPoolExecutor(options.workers, context, prepare_worker) as pool:
        seeds = range(STORED_RUNS) if options.store else [options.seed]
        runs = [score_groups(options.groups, Frames(options.data, seed), pool) for seed in seeds]
    if options.store:
        store_runs(runs)
    return 0 if report(runs[0]) else 1


if __name__ == "__main__":
    sys.exit(main())
