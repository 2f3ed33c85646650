"""The demo needs only the package, keeps the user's files, and has a study that can reach a verdict."""

import json
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path

import cv2
import numpy as np
import pytest

from semraft import open_dataset
from semraft.cli import data_commands, demo_command, demo_drive
from semraft.cli.main import run
from semraft.config import changed
from semraft.data.frames import frame_pairs
from semraft.data.synthetic.world.drive import video_flows
from semraft.results.analysis.conclusion import MIN_SEEDS
from semraft.results.analysis.statistics import MIN_SCENES
from semraft.studies import runner
from semraft.studies.built_in.catalog import STUDIES
from semraft.studies.plan import prepare
from semraft.studies.study import override
from semraft.system.engine.local import share_cores
from semraft.system.quoting import split_command
from tests.e2e.jobs import run_jobs_in_this_process

ROOT = Path(__file__).parents[2]


def planned_commands(target, venv):
    command = ["make", "--dry-run", target, f"VENV={venv}"]
    return subprocess.run(command, cwd=ROOT, check=True, capture_output=True, text=True).stdout


@pytest.mark.skipif(shutil.which("make") is None, reason="needs Linux's make")
def test_the_demo_installs_no_development_tools_and_the_tests_add_them(tmp_path):
    demo = planned_commands("demo", tmp_path)
    assert "[dev]" not in demo
    assert "--profile" not in demo
    assert demo.index("pip install") < demo.index("semraft demo")
    (tmp_path / ".installed").touch()
    assert "pip install" not in planned_commands("demo", tmp_path)
    assert "[dev]" in planned_commands("test", tmp_path)


def test_the_demo_validates_each_run_once_on_all_its_scenes():
    study = STUDIES["viper-demo"]
    assert (study.metric, study.start) == ("epe_objects", None)
    assert len(study.seeds) >= MIN_SEEDS
    for config in study.variants.values():
        assert config.validate_every == config.optim.steps
        assert config.data.validation_pairs == demo_command.PAIRS["val"] >= MIN_SCENES


@pytest.fixture
def studies(monkeypatch):
    """Shrink the demo's data, skip its drive, and record its studies instead of running them."""
    calls = []

    def record(study, folder, options):
        calls.append((study, folder, share_cores(8, 1)["OMP_NUM_THREADS"], list(options.only)))
        return {}

    def write_scores(folder, device):
        folder.mkdir(parents=True)
        (folder / demo_drive.SCORES).write_bytes(b'{"pairs": 2, "epe_px": 0.5, "dis_epe_px": 1.5}')

    monkeypatch.setattr(demo_command, "predict_drive", write_scores)
    monkeypatch.setenv("OMP_NUM_THREADS", "4")
    monkeypatch.setattr(demo_command, "PAIRS", {"train": 2, "val": 1})
    monkeypatch.setattr(demo_command, "SIZE", (64, 72))
    monkeypatch.setattr(runner, "run_study", record)
    return calls


def contents(folder):
    return {
        path: (path.read_bytes(), path.stat().st_mtime_ns) for path in folder.rglob("*") if path.is_file()
    }


@pytest.mark.extended
def test_the_demo_runs_its_study_with_one_thread_and_resumes_without_deleting(tmp_path, studies):
    out = tmp_path / "my dëmo"
    out.mkdir()
    (out / "notes.txt").write_bytes(b"mine")
    assert run(["demo", "--out", str(out)]) == 0
    (out / "runs").mkdir()
    (out / "runs" / "mine.pt").write_bytes(b"mine")
    before = contents(out)
    assert run(["demo", "--out", str(out)]) == 0
    assert contents(out) == before
    assert (out / "notes.txt") in before
    assert studies[0] == studies[1]
    study, folder, threads, _ = studies[0]
    assert (study.name, folder, threads) == ("viper-demo", out, "1")
    for config in study.variants.values():
        assert config.device == "cpu"
        assert len(open_dataset("viper", config.data.root, "train")) == 2


def test_the_printed_command_adds_the_control_to_the_same_study(tmp_path, studies, capsys):
    assert run(["demo", "--out", str(tmp_path / "my demo")]) == 0
    command = capsys.readouterr().out.splitlines()[-1].partition(": semraft ")[2]
    assert run(split_command(command)) == 0
    short, completed = studies
    assert short[:2] == completed[:2]
    assert (short[-1], completed[-1]) == (["base", "objects", "v1"], sorted(short[0].variants))


def test_a_demo_resumes_with_the_settings_that_it_began_with(tmp_path, studies):
    assert run(["demo", "--out", str(tmp_path)]) == 0
    job, *_ = prepare(studies[0][0], tmp_path)
    job.run.mkdir(parents=True)
    shutil.copy(job.config, job.run / "config.json")
    assert run(["demo", "--out", str(tmp_path)]) == 0
    study, *_, only = studies[1]
    assert (study.variants["base"].optim.steps, len(only)) == (60, 3)


@pytest.mark.parametrize(
    "name", ["report.html", "runs/mine.pt", "drive/scores.json", "synthetic-viper/known_answers.json"]
)
def test_the_demo_overwrites_no_other_files(tmp_path, studies, capsys, name):
    (tmp_path / name).parent.mkdir(exist_ok=True)
    (tmp_path / name).write_bytes(b"{}")
    before = contents(tmp_path)
    assert run(["demo", "--out", str(tmp_path)]) == 2
    assert str(tmp_path / Path(name).parts[0]) in capsys.readouterr().err
    assert contents(tmp_path) == before
    assert not studies


def test_a_demo_that_was_stopped_after_its_drive_resumes(tmp_path, studies, capsys):
    demo_command.predict_drive(tmp_path / demo_command.DRIVE, "cpu")
    assert run(["demo", "--out", str(tmp_path)]) == 0
    assert "0.50 px" in capsys.readouterr().out
    assert len(studies) == 1


@pytest.mark.extended
def test_the_true_flow_of_the_drive_matches_its_video(tmp_path):
    size = (96, 192)
    data_commands.synthesize(tmp_path / "drive.mp4", "video", size=size, seed=3, frames=3)
    pixels = np.dstack(np.indices(size, np.float32)[::-1])
    truths = video_flows(frames=3, size=size, seed=3)
    for pair, (flow, valid) in zip(frame_pairs([tmp_path / "drive.mp4"]).pairs, truths, strict=True):
        errors = {}
        for factor in (0.5, 1, 1.5):
            warped = cv2.remap(
                pair.image2, pixels + factor * flow, None, cv2.INTER_LINEAR, None, cv2.BORDER_REPLICATE
            )
            errors[factor] = cv2.absdiff(warped, pair.image1)[valid].mean()
        assert min(errors, key=errors.get) == 1


def run_at_toy_size(name, variants, out, monkeypatch):
    def shrink(config):
        data = {"crop": (64, 64), "validation_pairs": 1}
        return changed(config, data=data, optim={"steps": 2}, num_updates=1, validation_updates=1)

    monkeypatch.setenv("OMP_NUM_THREADS", "1")  # The fixture restores what the demo sets.
    monkeypatch.setitem(STUDIES, name, replace(override(STUDIES[name], shrink), seeds=(0,)))
    monkeypatch.setattr(demo_command, "SHORTER", (*demo_command.SHORTER, "--optim.steps", "2"))
    run_jobs_in_this_process(monkeypatch)
    assert run(["demo", "--out", str(out)]) == 0
    summary = json.loads((out / "summary.json").read_text(encoding="utf-8"))
    assert (list(summary["variants"]), summary["missing"]) == (list(variants), [])
    assert (out / "report.html").is_file()


@pytest.mark.extended
def test_the_demo_predicts_a_drive_and_then_trains(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(demo_command, "PAIRS", {"train": 2, "val": 1})
    monkeypatch.setattr(demo_command, "SIZE", (80, 96))
    monkeypatch.setattr(demo_drive, "FRAMES", 3)
    monkeypatch.setattr(demo_drive, "SIZE", (96, 192))
    run_at_toy_size("viper-demo", demo_command.VARIANTS, tmp_path, monkeypatch)
    overlay = tmp_path.resolve() / "drive" / "flow.mp4"
    printed, notices = capsys.readouterr()
    plan, _, later = notices.partition("\n\n")
    assert str(overlay) in plan
    assert str(tmp_path.resolve() / "report.html") in plan
    assert not [text for text in ("times of", "disk", ".partial") if text in later]
    assert printed.index(str(overlay)) < printed.index("base-seed0")
    assert overlay.is_file()
    assert demo_drive.read_drive_scores(overlay.parent)["pairs"] == 2
    assert not list(tmp_path.glob("*partial*"))
    assert "Setup:" not in printed
    assert run(["demo", "--out", str(tmp_path), "--details"]) == 0
    assert "Setup:" in capsys.readouterr().out


@pytest.mark.slow
def test_the_demo_beats_dis_and_answers_its_question_on_one_screen(tmp_path, monkeypatch, capsys):
    """The significance is not checked, because it depends on the processor."""
    monkeypatch.setenv("OMP_NUM_THREADS", "1")  # The fixture restores what the demo sets.
    monkeypatch.chdir(tmp_path)
    assert run(["demo"]) == 0
    _, closing = capsys.readouterr().out.split("Question:")
    assert "semraft study run viper " in closing.splitlines()[-2]
    scores = demo_drive.read_drive_scores(tmp_path / "demo" / "drive")
    assert scores["epe_px"] < scores["dis_epe_px"]
    summary = json.loads((tmp_path / "demo" / "summary.json").read_text("utf-8"))
    result = summary["verdict"]["results"][0]
    assert (result["variant"], result["metric"]) == ("objects", "epe_objects")
    assert result["difference"] < 0
    assert not summary["controls"]
