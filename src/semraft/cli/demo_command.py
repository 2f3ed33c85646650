"""The command `semraft demo`."""

import os
from contextlib import suppress
from pathlib import Path

from semraft.analysis.study_file import INITIAL, RUNS, STUDY
from semraft.cli import data_commands, study_commands
from semraft.cli.options import Device, require_output_folder
from semraft.notices import inform
from semraft.storage.records import read_json
from semraft.studies.study import JOBS, START

DATA = "synthetic-viper"
PAIRS = {"train": 250, "val": 64}
SIZE = (128, 256)
SEED = 0
OUTPUTS = (DATA, STUDY, JOBS, RUNS, START, INITIAL, "summary.json", "report.html")
"""The files and folders that the demo writes."""


def demo(out: Path = Path("demo"), device: Device = "cpu") -> int:
    """Train with and without a semantic loss on synthetic scenes, and write a report.

    This runs the study viper-mini. The same command resumes it, and nothing is deleted.

    Args:
        out: The folder for the data, the runs and report.html.
    """
    require_output_folder(out)
    # With one thread per run, the result does not depend on the number of cores.
    os.environ["OMP_NUM_THREADS"] = "1"
    if _holds_demo_data(out / DATA):
        inform(f"resuming the demo in the folder {out}; to start again, delete it or choose another --out")
    elif taken := [name for name in OUTPUTS if os.path.lexists(out / name)]:
        raise ValueError(f"{out / taken[0]} exists and will not be overwritten: choose another --out")
    else:
        data_commands.synthesize(out / DATA, "viper", PAIRS["train"], PAIRS["val"], SIZE, SEED)
    return study_commands.run(
        ["viper-mini", f"--data.root={out / DATA}", f"--out={out}", f"--device={device}"]
    )


def _holds_demo_data(folder: Path) -> bool:
    """Return whether a folder holds the demo's complete data. The folder gets its name only then."""
    from semraft.data.synthetic.world.export import ANSWERS

    with suppress(OSError, ValueError, LookupError, TypeError):
        answers = read_json(folder / ANSWERS, dict)
        pairs = {split: answers["splits"][split]["pairs"] for split in PAIRS}
        return bool(answers["layout"] == "viper" and answers["seed"] == SEED and pairs == PAIRS)
    return False
