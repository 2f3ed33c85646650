"""A run is judged on every score, and the answer names each one that got worse."""

import json
import math
import re
from pathlib import Path

import pytest
from benchmarks.results import divergence
from torch.utils.tensorboard import SummaryWriter

from semraft.cli.main import run
from semraft.results.diagnosis.diagnose import diagnose
from semraft.results.diagnosis.upsampling import DRIFTED_LOGIT
from tests.unit.results.diagnosis.made_runs import write_run

pytestmark = pytest.mark.extended


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def report(capsys):
    """Return the answer in the terminal, and the text of the page."""
    assert run(["report", "old", "--out", "old.html"]) == 0
    indented = re.search(r"Answer:(.*(?:\n .*)*)", capsys.readouterr().out)[1]
    answer = " ".join(indented.split())
    return answer, Path("old.html").read_text("utf-8")


def write_study(rising, onsets=(55_000,) * 3):
    for variant in ("base", "v1"):
        for seed, onset in enumerate(onsets):
            with SummaryWriter(f"old/{variant}-seed{seed}") as writer:
                for step in range(5000, 100_001, 5000):
                    for tag, level in {"epe": 1.5, "kitti-epe": 2.2, "kitti-f1": 7.7}.items():
                        rise = max(0, step - onset) / 15_000 if variant == "v1" and tag in rising else 0
                        wobble = seed * (1 + (variant == "v1")) / 100
                        writer.add_scalar(tag, level * (1 + 5000 / step + wobble + rise), step)


def test_the_collapse_of_raft_large_is_dated_and_its_controls_are_not_listed(capsys):
    divergence.write_tensorboard(Path("old"))
    assert run(["diagnose", "old", "--json"]) == 0
    runs = {Path(entry["run"]).name: entry for entry in json.loads(capsys.readouterr().out)["runs"]}
    failed = runs.pop("as-committed")
    assert 3000 <= failed["healthy_step"] < failed["first_step"] <= 5000
    assert [(entry["outcome"], entry["worse_scores"]) for entry in runs.values()] == [(None, [])] * 2
    answer, page = report(capsys)
    worse, healthy = (sentence for sentence in answer.split(". ") if "got worse" in sentence)
    assert re.search(f"In as-committed, the 1 px accuracy on training .* step {failed['first_step']},", worse)
    assert healthy == "In base and exact-softmax, no curve got worse"
    assert "1 px accuracy on train" in page.partition('class="main-charts"')[2].partition("<main>")[0]


def test_only_the_collapse_has_a_drifted_logit_at_that_rate():
    drifted = {name: max(curves["mean_logit"]) > DRIFTED_LOGIT for name, curves in divergence.CURVES.items()}
    assert drifted == {"as-committed": True, "exact-softmax": False, "base": False}


def test_a_run_of_semraft_is_judged_on_its_share_within_1_px():
    columns = divergence.CURVES["as-committed"]
    shares = dict(zip(range(10, 401, 10), columns["1px"], strict=False))
    lines = [{"step": step, "epe": 2.0, "zero_flow_epe": 9.0, "1px": share} for step, share in shares.items()]
    metrics = [line | {"split": "kitti"} for line in lines]
    diagnosis = diagnose(write_run(Path("run"), metrics=metrics, fixed=lines))
    assert diagnosis.outcome == "diverged"
    assert 120 <= diagnosis.verdict.outcome.first_step <= 200
    assert diagnosis.experiments.stretch.curve.metric == "1px"


def test_a_share_does_not_overrule_an_error_that_falls_far():
    decays = {step: math.exp(-step / 64) for step in range(0, 401, 20)}
    lines = [
        {"step": step, "epe": 4.8 + 3.2 * decay, "zero_flow_epe": 20.0, "1px": 0.73 + 0.08 * decay}
        for step, decay in decays.items()
    ]
    metrics = [line | {"split": "kitti"} for line in lines]
    verdict = diagnose(write_run(Path("run"), metrics=metrics, fixed=lines)).verdict
    assert (verdict.outcome.kind, verdict.lasting_rise) == ("suspected", None)


@pytest.mark.parametrize(
    ("rising", "named"), [(["kitti-f1"], ["Fl"]), (["kitti-epe", "kitti-f1"], ["EPE", "Fl"])]
)
def test_the_answer_dates_a_rise_of_only_the_validation(capsys, rising, named):
    write_study(rising)
    answer, page = report(capsys)
    first = answer.partition("no curve")[0]
    assert re.findall(r"the (\w+) on kitti", first) == named
    assert "beginning at step 60000" in first
    assert "Step 55000" in page
    assert page.count('data-label="from step">60000') == 3


def test_seeds_that_differ_get_their_range_and_curves_claim_no_scenes(capsys):
    write_study(["epe", "kitti-epe"], onsets=(55_000, 70_000, 60_000))
    answer, page = report(capsys)
    assert "worse, beginning between steps 60000 and 75000" in answer
    assert not re.search("seeds and scenes|on the same pairs|deciding test", page)
