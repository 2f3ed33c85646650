"""Measure all tables of benchmarks/timing/README.md. The machine must be idle, and must run Linux.

    python -m benchmarks.timing.performance --data FOLDER [--store] [--rounds 3] [--pairs 20]

FOLDER holds `kitti2015`, `kitti_raw` and `weights`. After `--store`, `benchmarks.tools.write_tables` fills
the page. The tables share one file, so that they never mix two processors or two releases.
"""

import argparse
import json
import platform
from dataclasses import asdict
from pathlib import Path

import torch
from benchmarks.results.tables import STORED_TIMES, Table, add_store_option
from benchmarks.timing.data_loading import measure_compression, measure_loading
from benchmarks.timing.drive_cost import measure_drive
from benchmarks.timing.peers import measure_memory, measure_networks

import semraft


def read_processor_name() -> str:
    for line in Path("/proc/cpuinfo").read_text("utf-8").splitlines():
        if line.startswith("model name"):
            return line.partition(":")[2].replace("(R)", "").strip()
    return platform.machine()


def describe_setup(rounds: int) -> Table:
    setup = {
        "release": semraft.__version__,
        "processor": f"{read_processor_name()}, {torch.backends.cpu.get_cpu_capability()}",
        "threads": torch.get_num_threads(),
        "torch": torch.__version__.partition("+")[0],
        "rounds": rounds,
    }
    return Table(dict.fromkeys(setup, ""), [list(setup.values())])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--data", type=Path, required=True, help="The folder of real data.")
    parser.add_argument("--rounds", type=int, default=3, help="The number of timed runs of each network.")
    parser.add_argument("--pairs", type=int, default=20, help="The number of the drive's pairs.")
    parser.add_argument("--large-weights", default="raft-kitti", help="The drive's trained RAFT large.")
    add_store_option(parser)
    options = parser.parse_args()
    # The order matters, because the drive changes the allocator, and the loading changes the threads.
    parts = {
        "times-setup": lambda: describe_setup(options.rounds),
        "times-networks": lambda: measure_networks(options.data, options.rounds),
        "times-memory": lambda: measure_memory(options.data),
        "times-drive": lambda: measure_drive(options.data, options.pairs, options.large_weights),
        "times-loading": measure_loading,
        "times-compression": measure_compression,
    }
    tables = {}
    for name, measure in parts.items():
        tables[name] = measure()
        print(f"\n{tables[name].to_markdown()}", flush=True)
    if options.store:
        STORED_TIMES.write_text(json.dumps(tables, indent=1, default=asdict, allow_nan=False) + "\n", "utf-8")


if __name__ == "__main__":
    main()
