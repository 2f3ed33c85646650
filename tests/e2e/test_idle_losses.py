"""A loss that never acts is reported as such, and the warnings of a run's start reach the study's user."""

import json
from pathlib import Path

import pytest
import torch

from semraft.cli import main
from semraft.config.loss_warmup import describe_untested_terms
from semraft.config.term import parse_term
from semraft.results.analysis.runs import load_run
from semraft.results.analysis.summary import compare
from semraft.results.diagnosis.diagnose import diagnose
from semraft.results.report.text_forms import short_summary
from semraft.system.notices import warn
from tests.e2e.small_study import STUDY, enter, run_study, write_inputs
from tests.manual import TOY
from tests.unit.results.analysis.fake_studies import plant
from tests.unit.results.summaries import finished_runs, summarize_study

pytestmark = pytest.mark.extended

RUN = Path("st/runs/weighted-seed0")


@pytest.fixture
def late_study(tmp_path, monkeypatch):
    enter(tmp_path, monkeypatch)
    write_inputs()
    Path("mine.py").write_text(STUDY.replace(":0.2,", ":share=0.2,measure-after=500,ramp=1000,"), "utf-8")


def summary_at(step=None):
    return " ".join(short_summary(summarize_study(Path("st"), step)[1]).split())


@pytest.mark.slow
@pytest.mark.usefixtures("late_study")
def test_the_study_the_report_and_the_diagnosis_name_an_idle_loss(capsys):
    assert run_study() == 0
    before, _, later = capsys.readouterr().err.partition("Study mine")
    assert "weighted: loss term 'class-weight' never acts" in before
    assert "--skip-loss-warmup" in before
    assert "weighted-seed0: loss term" not in later
    assert "no verdict: loss never acted" in summary_at()
    assert summary_at().count("after step 508") == 1
    assert any("never acts" in note for note in diagnose(RUN).notes)
    summary = json.loads(Path("st/summary.json").read_text("utf-8"))
    assert summary["verdict"]["results"][0]["reason"] == "idle-loss"
    assert len(summary["dead_terms"]) == 1


@pytest.mark.slow
@pytest.mark.usefixtures("late_study")
def test_a_loss_that_acts_in_an_extension_is_idle_only_at_the_earlier_step():
    Path("mine.py").write_text(STUDY.replace(":0.2,", ":share=0.2,"), "utf-8")
    assert run_study("--extend", "7", "--validate-every", "9") == 0
    assert load_run(RUN).logged["train"][9]["class_weight_loss_weight"] > 0
    assert "never act" not in summary_at()
    assert not any("never acts" in note for note in diagnose(RUN).notes)
    assert "never acted" in summary_at(2)


@pytest.mark.slow
@pytest.mark.usefixtures("late_study")
def test_without_the_warmup_every_loss_acts_and_a_begun_variant_keeps_its_own(capsys):
    assert run_study("--skip-loss-warmup", "--only", "weighted", "--log-every", "1") == 0
    assert load_run(RUN).logged["train"][1]["class_weight_loss_weight"] > 0
    assert "never act" not in capsys.readouterr().err + summary_at()
    # Up to release 0.23.0, the option stored `measure_after` as 0.
    for file in (RUN / "config.json", Path("st/jobs/weighted-seed0.json"), Path("st/study.json")):
        file.write_text(file.read_text("utf-8").replace('"measure_after": -1', '"measure_after": 0'), "utf-8")
    assert run_study("--skip-loss-warmup", "--only", "weighted", "--log-every", "1") == 0


@pytest.mark.usefixtures("late_study")
def test_the_first_and_the_last_warning_of_a_start_are_shown_once_and_reported(capsys, monkeypatch):
    def choose_device(_):
        warn("slow kernels")
        return torch.device("cpu")

    monkeypatch.setattr("semraft.runtime.choose_training_device", choose_device)
    monkeypatch.setattr("semraft.training.open_session.share_batch_norm", lambda *_: warn("split batches"))
    assert run_study("--optim.steps", "1") == 0
    printed = capsys.readouterr().err
    for text in ("slow kernels", "split batches"):
        assert printed.count(f"-seed0: {text}") == 1
        assert f"Every run: {text}" in summary_at()


@pytest.mark.parametrize(("first_step", "is_idle"), [(1, True), (10**6, False)])
def test_a_loss_without_any_gradient_gets_no_claim(first_step, is_idle, tmp_path):
    runs = finished_runs(plant(tmp_path, None, base=0.0, v1=0.0, control=0.0))
    dead = {"name": "dead-term", "term": "semantic-v1", "first_step": first_step}
    for run in runs[3:6]:
        run.verdict.update(state="worse", symptoms=[dead])
    answer = compare(runs, {}, "base")["verdict"]["headline"]
    assert ("never acted" in answer, "no effect" in answer) == (is_idle, not is_idle)


@pytest.mark.parametrize(("steps", "expected"), [(0, []), (508, ["never"]), (509, ["0.1 %"]), (608, [])])
def test_a_term_is_untested_until_it_has_a_tenth_of_its_weight(steps, expected):
    lines = describe_untested_terms([parse_term("census:share=1,measure-after=500,ramp=1000")], steps)
    assert all(words in line for words, line in zip(expected, lines, strict=True))


@pytest.mark.slow
def test_the_guides_toy_options_apply_every_loss(tmp_path, monkeypatch):
    configs = []
    monkeypatch.setattr(
        "semraft.studies.runner.run_study", lambda study, *_: configs.extend(study.variants.values())
    )
    assert main.run(["study", "run", "viper-next", "--out", str(tmp_path), *TOY]) == 0
    assert any(term.share for config in configs for term in config.loss.terms)
    assert not any(describe_untested_terms(config.loss.terms, config.optim.steps) for config in configs)
