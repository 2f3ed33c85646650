"""The command `semraft demo`."""

import os
import re
from contextlib import suppress
from functools import partial
from pathlib import Path

from semraft.cli import data_commands, fast_imports, study_commands
from semraft.cli.demo_drive import OVERLAY, describe_drive, predict_drive, read_drive_scores
from semraft.cli.options import Device, StartAgain
from semraft.runs.study_layout import INITIAL, JOBS, RUNS, START, STUDY
from semraft.storage.output_places import require_output_folder, require_unused
from semraft.storage.output_tree import replace_if_asked
from semraft.storage.records import read_json
from semraft.studies.stored_study import started_variants
from semraft.system.engine.bytecode import keeping_bytecode
from semraft.system.notices import inform
from semraft.system.quoting import shell_command

STUDY_NAME = "viper-demo"
VARIANTS = ("base", "objects", "v1")
CONTROL = "objects-no-labels"
SHORTER = ("--model.freeze", "features", "context", "--optim.steps", "60", "--optim.learning-rate", "2e-4")
"""The options that halve the time of a run."""
REPORT = "report.html"
DATA = "synthetic-viper"
DRIVE = "drive"
PAIRS = {"train": 250, "val": 128}
SIZE = (128, 256)
SEED = 0
OUTPUTS = (DATA, STUDY, JOBS, RUNS, START, INITIAL, "summary.json", REPORT)
"""The files and folders of the demo's study."""


def demo(
    out: Path = Path("demo"), device: Device = "cpu", details: bool = False, overwrite: StartAgain = False
) -> int:
    """Predict the flow of a synthetic drive, then train with three losses and write a report.

    The training is a part of viper-demo, in fewer steps. The same command resumes it, and nothing is deleted.

    Args:
        out: The folder for the drive, the data, the runs and report.html.
        details: Print the setup, all scores and the statistics instead of the short summary.
    """
    require_output_folder(out)
    with keeping_bytecode():
        options = [flag for flag, is_set in (("--details", details), ("--overwrite", overwrite)) if is_set]
        entries = "|".join(map(re.escape, (*OUTPUTS, DRIVE)))
        return replace_if_asked(partial(_run_demo, out, device, options), out, entries, overwrite, ())


def _run_demo(out: Path, device: str, options: list[str]) -> int:
    is_begun = _stored_pairs(out / DATA) == PAIRS
    if is_begun:
        inform(f"resuming the demo in the folder {out}; to start again, delete it or choose another --out")
    else:
        require_unused(out / name for name in OUTPUTS)
    if read_drive_scores(out / DRIVE) is None:
        require_unused([out / DRIVE])
        inform(_describe_plan(out.resolve()))
        predict_drive(out / DRIVE, device)
    print(f"{describe_drive(out / DRIVE)}\n", flush=True)
    inform("preparing the study")
    if not is_begun:
        data_commands.synthesize(out / DATA, "viper", PAIRS["train"], PAIRS["val"], SIZE, SEED)
    arguments = [STUDY_NAME, f"--data.root={out / DATA}", f"--out={out}", f"--device={device}"]
    code = _run_study([*arguments, *SHORTER, "--only", ",".join(VARIANTS), *options])
    if code == 0 and CONTROL not in started_variants(out):
        command = shell_command("semraft", "study", "run", *arguments, *SHORTER)
        print(f"to add the control without labels: {command}")
    return code


def _describe_plan(out: Path) -> str:
    return (
        "The demo has two parts. Ctrl-C stops it, and the same command resumes it.\n"
        f"1. It predicts the flow of a synthetic drive, and writes the video {out / DRIVE / OVERLAY}\n"
        f"2. It trains with three losses for a few minutes, and writes the report {out / REPORT}\n"
        "The first use on a machine also compiles kernels, which takes about a minute.\n"
    )


def _run_study(arguments: list[str]) -> int:
    # With one thread per run, the result does not depend on the number of cores.
    os.environ["OMP_NUM_THREADS"] = "1"
    return study_commands.run(arguments)


def _stored_pairs(folder: Path) -> dict[str, int] | None:
    """Return the number of pairs by split if a folder holds complete data of the demo's layout and seed."""
    if not folder.exists():  # The first lines of a new demo need not wait for the import.
        return None
    with fast_imports():
        from semraft.data.synthetic.world.export import ANSWERS

    with suppress(OSError, ValueError, LookupError, TypeError):
        answers = read_json(folder / ANSWERS, dict)
        if answers["layout"] == "viper" and answers["seed"] == SEED:
            return {split: answers["splits"][split]["pairs"] for split in PAIRS}
    return None
