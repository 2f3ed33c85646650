"""Whichever files of a finished run the user removes, no command deletes or replaces the rest."""

import random
import shutil
import sys
from contextlib import suppress
from pathlib import Path
from unittest.mock import Mock

import pytest

import semraft
from semraft.cli.main import run
from semraft.studies.job import Job, run_job
from semraft.studies.status import states
from semraft.training.state import TrainingState
from tests.e2e.small_study import RUN, enter, run_study, write_inputs

pytestmark = pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")

FOREIGN = ("notes.txt", "checkpoints/mine.pt", "checkpoints/step-000002 copy.pt", "checkpoints/old/best.pt")
COMMANDS = (
    lambda: run_study("--only", "base"),
    lambda: run(["study", "status", "st"]),
    lambda: run(["train", "--resume", str(RUN)]),
    lambda: run(["train", "--from", "st/jobs/base-seed0.json", "--out", str(RUN)]),
    lambda: semraft.train(RUN, resume=True),
    lambda: semraft.train("st/jobs/base-seed0.json", RUN, resume=True),
    lambda: run_job(
        Job(study=Path("st").resolve(), variant="base", seed=0, steps=2),
        environment={},
        directory=Path(),
        launcher=[sys.executable, "-c", "pass"],
    ),
)


@pytest.fixture(scope="module")
def finished(tmp_path_factory):
    folder = tmp_path_factory.mktemp("finished")
    with pytest.MonkeyPatch.context() as patch:
        enter(folder, patch)
        write_inputs()
        assert run_study("--only", "base") == 0
    return folder


@pytest.fixture(autouse=True)
def in_a_copy(finished, tmp_path, monkeypatch):
    enter(shutil.copytree(finished, tmp_path / "copy"), monkeypatch)


def contents():
    """Read the run's files, except for the lock, the verdict and the times, which each session updates."""
    files = (path for path in sorted(RUN.rglob("*")) if path.is_file())
    updated = ("training.lock", "verdict.json", "times.json")
    return {path: path.read_bytes() for path in files if path.name not in updated}


@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(seed, marks=pytest.mark.extended if seed % 14 == 7 else pytest.mark.slow)
        for seed in range(40)
    ],
)
def test_no_command_loses_a_file(seed):
    rng = random.Random(seed)
    fraction = rng.choice([0.2, 0.5])
    for path in contents():
        if rng.random() < (0.5 if path.suffix == ".pt" else fraction):
            path.unlink()
    foreign = RUN / rng.choice(FOREIGN)
    foreign.parent.mkdir(exist_ok=True)
    foreign.write_bytes(b"mine")
    before = contents()
    for command in rng.sample(COMMANDS, len(COMMANDS)):
        with suppress(ValueError):  # A command may refuse.
            command()
        after = contents()
        assert [path for path in before if after.get(path) != before[path]] == []


@pytest.mark.extended
@pytest.mark.parametrize("kept", ["best.pt", "last.pt", "step-000001.pt", ""])
def test_a_run_stays_finished_without_its_checkpoints_and_its_data(kept):
    for path in (RUN / "checkpoints").iterdir():
        if path.name != kept:
            path.unlink()
    shutil.rmtree("yard")
    before = contents()
    assert run_study("--only", "base") == 0
    assert states(Path("st"))[RUN.name]["state"] == "done"
    assert contents() == before


@pytest.mark.extended
def test_a_missing_last_checkpoint_names_the_best_one():
    (RUN / "checkpoints/last.pt").unlink()
    with pytest.raises(ValueError, match=r"best\.pt"):
        semraft.load(RUN)


@pytest.mark.extended
def test_a_run_that_could_not_save_its_last_checkpoint_is_unfinished(monkeypatch):
    shutil.rmtree(RUN)
    options = ("--only", "base", "--validate-every", "2")
    with monkeypatch.context() as patch:
        patch.setattr(TrainingState, "save", Mock(side_effect=OSError("The disk is full.")))
        assert run_study(*options) == 1
    assert run_study(*options) == 0
    assert (RUN / "checkpoints/last.pt").exists()


@pytest.mark.extended
@pytest.mark.parametrize(("name", "code"), [("checkpoints/epoch=3.ckpt", 0), ("events.out.tfevents.1", 2)])
def test_a_new_run_keeps_the_files_of_another_program(name, code):
    Path("other/checkpoints").mkdir(parents=True)
    Path("other", name).touch()
    assert run(["train", "--from", str(RUN), "--out", "other"]) == code
    assert Path("other", name).exists()
