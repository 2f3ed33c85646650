"""The command `semraft demo`."""

import os
from contextlib import suppress
from pathlib import Path

from semraft.cli import data_commands, fast_imports, study_commands
from semraft.cli.demo_drive import describe_drive, predict_drive, read_drive_scores
from semraft.cli.options import Device
from semraft.notices import inform
from semraft.outputs.checks import require_output_folder, require_unused
from semraft.results.analysis.study_file import INITIAL, RUNS, STUDY, read_study
from semraft.storage.records import read_json
from semraft.studies.study import JOBS, START

DATA = "synthetic-viper"
DRIVE = "drive"
PAIRS = {"train": 250, "val": 128}
SIZE = (128, 256)
SEED = 0
OUTPUTS = (DATA, STUDY, JOBS, RUNS, START, INITIAL, "summary.json", "report.html")
"""The files and folders of the demo's study."""

EARLIER_STUDY = "viper-mini"
EARLIER_PAIRS = {"train": 250, "val": 64}
"""The study and the data of a demo that a release before 0.9.0 began."""


def demo(out: Path = Path("demo"), device: Device = "cpu", details: bool = False) -> int:
    """Predict the flow of a synthetic drive, then train with and without labels and write a report.

    The training is the study viper-demo. The same command resumes it, and nothing is deleted.

    Args:
        out: The folder for the drive, the data, the runs and report.html.
        details: Print the setup, all scores and the statistics instead of the short summary.
    """
    require_output_folder(out)
    pairs = _stored_pairs(out / DATA)
    is_begun = pairs in (PAIRS, EARLIER_PAIRS)
    if is_begun:
        inform(f"resuming the demo in the folder {out}; to start again, delete it or choose another --out")
    else:
        require_unused((out / name for name in OUTPUTS), "choose another --out")
    if pairs == EARLIER_PAIRS or ((out / STUDY).is_file() and read_study(out)["name"] == EARLIER_STUDY):
        return _run_study(EARLIER_STUDY, out, device, details)
    if read_drive_scores(out / DRIVE) is None:
        require_unused([out / DRIVE], "choose another --out")
        inform("predicting the flow of a synthetic drive")
        predict_drive(out / DRIVE, device)
    print(f"{describe_drive(out / DRIVE)}\n", flush=True)
    if not is_begun:
        data_commands.synthesize(out / DATA, "viper", PAIRS["train"], PAIRS["val"], SIZE, SEED)
    return _run_study("viper-demo", out, device, details)


def _run_study(name: str, out: Path, device: str, details: bool) -> int:
    # With one thread per run, the result does not depend on the number of cores.
    os.environ["OMP_NUM_THREADS"] = "1"
    arguments = [name, f"--data.root={out / DATA}", f"--out={out}", f"--device={device}"]
    return study_commands.run([*arguments, "--details"] if details else arguments)


def _stored_pairs(folder: Path) -> dict[str, int] | None:
    """Return the number of pairs by split if a folder holds complete data of the demo's layout and seed."""
    with fast_imports():
        from semraft.data.synthetic.world.export import ANSWERS

    with suppress(OSError, ValueError, LookupError, TypeError):
        answers = read_json(folder / ANSWERS, dict)
        if answers["layout"] == "viper" and answers["seed"] == SEED:
            return {split: answers["splits"][split]["pairs"] for split in PAIRS}
    return None
