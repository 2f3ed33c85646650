"""The terminal, JSON and HTML output of `semraft diagnose`, also for unfinished, old and missing runs."""

import json
import re
import subprocess
import sys
from dataclasses import asdict, replace
from pathlib import Path

import pytest

from semraft.cli import main
from semraft.config import load_config
from semraft.results.diagnosis.diagnose import diagnose
from semraft.results.diagnosis.rollback import plan
from semraft.results.diagnosis.symptoms import Finding
from semraft.results.report.diagnosis_section import charts
from semraft.storage.atomic import append_line
from semraft.system import IS_WINDOWS
from tests.patience import PATIENCE_S
from tests.unit.results.analysis.page import UPLOT, Page
from tests.unit.results.diagnosis.made_runs import ONSET, health, pulse, set_from, validation, write_run

HEALTHY = validation([2.0, 1.8, 1.7, 1.65, 1.6, 1.58])


@pytest.fixture
def run(tmp_path: Path) -> Path:
    """Write a run whose learning rate leaves the schedule at ONSET, and whose name contains HTML."""
    pulses = set_from(pulse({"epe_px": 8.0, "first_epe_px": 8.0}), rate_ratio=30.0)
    folder = tmp_path / ("run & co" if IS_WINDOWS else "<b>run & co<script>")  # Windows forbids < and >.
    return write_run(folder, pulses=pulses, healths=health(moved=30), metrics=HEALTHY)


@pytest.mark.extended
def test_the_terminal_shows_the_symptom_and_the_measured_cause(
    run: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main.run(["diagnose", str(run)]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert lines[0] == f"{run.name}: healthy, with a finding since step {ONSET} (step 120 of 120)"
    assert lines[lines.index("Symptoms") + 1].startswith(f"  - spike since step {ONSET}: ")
    assert re.match("  - learning rate since step 61: .* 30 times", lines[lines.index("Measured causes") + 1])
    assert lines[-1] == f"page: {run / 'diagnosis.html'}"


def test_json_is_json_and_has_all_of_it(
    run: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    lines = pulse(noise=3)
    lines[-1] |= {"flow_loss": float("inf")}
    beside = write_run(tmp_path / "well", pulses=pulse(noise=3), healths=health(), metrics=HEALTHY)
    out = tmp_path / "page.html"
    assert main.run(["diagnose", str(run), "--against", str(beside), "--json", "--out", str(out)]) == 0
    found = json.loads(capsys.readouterr().out, parse_constant=lambda text: pytest.fail(text))
    assert found["state"] == "worse"
    assert (found["causes"][0]["name"], found["experiments"]) == ("learning-rate", [])
    assert found["against"]["parted"]["step"] == pytest.approx(ONSET, abs=2)
    assert found["first_symptom"]["name"] == "spike"
    assert out.is_file()
    assert not (run / "diagnosis.html").exists()


def test_the_page_escapes_names_and_marks_the_first_symptom(run: Path) -> None:
    assert main.run(["diagnose", str(run)]) == 0
    text = (run / "diagnosis.html").read_text("utf-8")
    assert "run &amp; co" in text
    assert "<b>run" not in text
    assert "co<script>" not in text
    page = Page(text)
    assert [tag for tag, _ in page.tags].count("script") == 1
    assert "http" not in text.replace("http-equiv", "").replace(UPLOT, "")
    drawn = list(charts(diagnose(run)))
    titles = [chart.title for chart in drawn]
    assert titles == [
        "rate ratio",
        "training error",
        "flow length / ground-truth length",
        "error of the last / first iteration",
        "fraction of the gradient",
        "update norm / weight norm",
        "validation on world-val",
    ]
    assert all([mark.step for mark in chart.marks] == [ONSET] for chart in drawn)
    ids = {a["id"] for _, a in page.tags if "id" in a}
    assert {a["href"].removeprefix("#") for tag, a in page.tags if tag == "a"} <= ids


def test_a_run_without_pulse_is_judged_by_its_validations(tmp_path: Path) -> None:
    found = diagnose(write_run(tmp_path / "old", metrics=validation([2.0, 1.8, 1.7, 4.0, 5.0, 5.0])))
    assert (found.outcome, found.record.last_step, found.checks["swapped-flow"]) == ("suspected", 120, None)
    assert "no pulse.jsonl" in found.notes[0]


def test_a_rollback_is_reported_first(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    run = write_run(tmp_path / "run", pulses=pulse(), healths=health())
    config = replace(load_config(run / "config.json"), when_worse="lower-rate")
    cause = Finding(name="spike", first_step=25, evidence="it jumped")
    rollback = plan(config, cause, 30, [0, 20])
    assert rollback is not None
    append_line(run / "rollbacks.jsonl", asdict(rollback))
    assert main.run(["diagnose", str(run)]) == 0
    assert "! rolled back from step 30 to 20" in capsys.readouterr().out
    assert "rolled back from step 30 to 20" in (run / "diagnosis.html").read_text("utf-8")


def test_runs_that_have_only_begun(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    started = write_run(tmp_path / "started")
    assert main.run(["diagnose", str(started)]) == 0
    assert "unfinished (step 0 of 120)" in capsys.readouterr().out
    young = write_run(tmp_path / "young", pulses=pulse()[:3], healths=health()[:1])
    with (young / "pulse.jsonl").open("a") as file:
        file.write('{"step": 4, "epe_')
    assert main.run(["diagnose", str(young), "--against", str(started)]) == 0
    assert "young: unfinished (step 3 of 120)" in capsys.readouterr().out
    assert diagnose(young).to_json()["outcome"] == "unfinished"


def test_a_stopped_run_stays_stopped(run: Path) -> None:
    """Only verdict.json records that the training gave up."""
    (run / "verdict.json").write_text('{"state": "stopped"}')
    assert diagnose(run).verdict.state == "stopped"
    (run / "verdict.json").write_text("[torn")
    assert "verdict.json is truncated" in diagnose(run).notes[0]


def test_a_folder_that_is_no_run_is_one_line(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for options in ([str(tmp_path)], [str(tmp_path / "nowhere")]):
        assert main.run(["diagnose", *options]) == 2
        said = capsys.readouterr().err.splitlines()
        assert len(said) == 1
        assert options[0] in said[0]
    assert list(tmp_path.iterdir()) == []


@pytest.mark.extended
def test_it_starts_without_torch() -> None:
    modules = "semraft.results.report.diagnosis_section, semraft.results.diagnosis.diagnose"
    code = f"import sys, {modules}; print('torch' in sys.modules)"
    done = subprocess.run(
        [sys.executable, "-c", code], check=True, capture_output=True, text=True, timeout=PATIENCE_S
    )
    assert done.stdout.strip() == "False"
