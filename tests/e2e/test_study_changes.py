"""A started study accepts corrections, remedies and more training, and refuses other data."""

import json
import shutil
from concurrent.futures import ThreadPoolExecutor
from operator import attrgetter
from pathlib import Path
from unittest.mock import Mock

import numpy as np
import pytest

import semraft
from semraft.cli.main import run
from semraft.config.resumable import RESUMABLE_FIELDS
from semraft.results.report.report import write_report
from semraft.studies import runner
from semraft.studies.data_checks import check_data
from semraft.studies.plan import jobs_of, prepare_initial
from semraft.studies.status import states
from semraft.studies.study import load_study
from semraft.system.notices import flag_of
from semraft.training import loop
from tests.e2e.small_study import RUN, STUDY, enter, run_study, write_inputs
from tests.unit.results.summaries import summarize_study

pytestmark = [
    pytest.mark.extended,
    pytest.mark.filterwarnings("ignore::semraft.SemraftWarning"),
]

WEIGHTED = Path("st/runs/weighted-seed0")
REMEDIES = {
    "data.root": "./yard",
    "data.workers": "auto",
    "tracker": "clearml",
    "clearml_project": "other",
    "device": "cpu",
    "kernels": "plain",
    "compile": "auto",
    "model.correlation": "all-pairs",
    "model.recompute": "everything",
    "optim.micro_batch": 1,
    "data.damaged": "skip",
    "data.missing": "refuse",
    "data.small_frames": "refuse",
}


@pytest.fixture(autouse=True)
def inputs(tmp_path, monkeypatch):
    enter(tmp_path, monkeypatch)
    write_inputs()


def stop_base(*options):
    assert run_study("--only", "base", *options) == 0
    (RUN / "checkpoints/last.pt").unlink()
    shutil.copy(RUN / "checkpoints/step-000001.pt", RUN / "checkpoints/last.pt")


def read(path):
    return json.loads(Path(path).read_text("utf-8"))


def edit_study(name, old, new):
    Path(name).write_text(STUDY.replace(old, new), "utf-8")
    return name


def test_all_three_entrances_pass_on_the_same_settings(monkeypatch):
    assert REMEDIES.keys() == set(RESUMABLE_FIELDS)
    stop_base("--model.batch-norm", "freeze")
    configs = []
    monkeypatch.setattr(loop, "train", lambda request: configs.append(request.config))
    flags = [f"{flag_of(name)}={value}" for name, value in REMEDIES.items()]
    keywords = {}
    for name, value in REMEDIES.items():
        group, _, field = name.rpartition(".")
        (keywords.setdefault(group, {}) if group else keywords)[field] = value
    assert run(["train", "--resume", str(RUN), *flags]) == 0
    assert run_study("--only", "base", "--model.batch-norm", "freeze", *flags) == 0
    semraft.train(RUN, resume=True, **keywords)
    assert [attrgetter(*REMEDIES)(config) for config in configs] == [tuple(REMEDIES.values())] * 3


@pytest.mark.slow
def test_added_seeds_stay_and_may_use_other_kernels():
    assert run_study("--only", "base") == 0
    assert run_study("--seeds", "1", "--kernels", "plain") == 0
    assert run_study() == 0
    assert read("st/summary.json")["variants"] == {"base": [0, 1], "weighted": [0, 1]}


@pytest.mark.parametrize(
    ("pair", "name"),
    [pytest.param(2, "training set files", marks=pytest.mark.slow), (5, "validation set files-val")],
)
def test_a_changed_sign_in_one_file_stops_the_study_and_the_run(pair, name, capsys):
    stop_base()
    file = f"yard/{pair}.npy"
    pack = ["data", "pack", "yard", "--dataset", "files", "--out"]
    assert run([*pack, "same"]) == 0
    np.save(file, -np.load(file))
    assert run([*pack, "changed"]) == 0
    capsys.readouterr()
    assert run_study() == 2
    assert run_study("--data.root", "changed") == 2
    assert run_study("--only", "base", "--data.damaged", "skip") == 2
    assert run(["train", "--resume", str(RUN)]) == 2
    assert capsys.readouterr().err.count(f"{name} has changed ground truth") == 4
    assert not WEIGHTED.exists()
    assert run_study("--data.root", "same") == 0


@pytest.mark.slow
def test_zero_flow_reveals_other_ground_truth_than_a_run_without_checksums_had(capsys):
    assert run_study("--only", "base") == 0
    environment = read(RUN / "environment.json")
    del environment["data"]["validation_truth"]
    (RUN / "environment.json").write_text(json.dumps(environment), "utf-8")
    np.save("yard/5.npy", 1.25 * np.load("yard/5.npy"))
    assert run_study() == 2
    assert "files-val" in capsys.readouterr().err.splitlines()[-1]


def test_a_misspelled_class_is_found_first_and_can_be_corrected_later(capsys):
    typo = edit_study("typo.py", "=forklift", "=forklifts")
    assert run_study(file=typo) == 2
    assert "'forklifts'" in capsys.readouterr().err
    assert not RUN.exists()
    assert run_study("--only", "base", file=typo) == 0
    assert run_study() == 0


def test_an_unavailable_metric_is_named_before_the_first_run(capsys, monkeypatch):
    monkeypatch.setattr("semraft.studies.runner.run_jobs", lambda *_: {})
    assert run_study(file=edit_study("crane.py", '"epe"', '"epe_crane"')) == 0
    assert "epe_crane" in capsys.readouterr().err


def test_the_page_of_a_stopped_study_counts_its_runs(monkeypatch):
    monkeypatch.setattr(runner, "write_report", write_report)
    assert run_study() == 0
    monkeypatch.setattr(runner, "run_jobs", Mock(side_effect=KeyboardInterrupt))
    assert run_study("--seeds", "0", "1") == 1
    assert "2 of 4 runs done" in Path("st/report.html").read_text("utf-8")


def test_a_study_reports_its_plan_until_all_runs_are_extended():
    assert run_study() == 0
    planned = read("st/summary.json")["runs"]
    semraft.train(WEIGHTED, resume=True, extend=1)
    assert run_study() == 0
    assert read("st/summary.json")["runs"] == planned
    assert run_study("--extend", "2") == 2
    (RUN / "checkpoints/last.pt").unlink()
    for options in (["--extend", "1"], ["--extend", "1"], ["--seeds", "1", "--only", "base"]):
        assert run_study(*options) == 0
        assert {entry["step"] for entry in read("st/summary.json")["runs"]} == {3}
    assert {entry["step"] for entry in summarize_study(Path("st"), 2)[1]["runs"]} == {2}


@pytest.mark.slow
def test_a_study_of_an_earlier_release_continues_under_the_present_rules(monkeypatch, capsys):
    with monkeypatch.context() as patch:
        patch.setattr(semraft, "__version__", "0.7.0")
        assert run_study("--only", "base") == 0
    assert run_study() == 0
    assert "0.7.0 began" in capsys.readouterr().err
    assert read("st/study.json")["release"] == "0.7.0"
    assert "epe_forklift" in (WEIGHTED / "metrics.jsonl").read_text("utf-8")


def test_training_works_outside_the_main_thread():
    config = load_study(Path("mine.py")).variants["base"]
    with ThreadPoolExecutor(1) as thread:
        assert (thread.submit(semraft.train, config, "run").result() / "checkpoints/last.pt").exists()


@pytest.mark.parametrize(
    "removed", [pytest.param("jobs/base-seed0.json", marks=pytest.mark.slow), "study.json"]
)
def test_a_refused_setting_is_not_stored(removed):
    assert run_study("--only", "base") == 0
    Path("st", removed).unlink()
    assert run_study("--only", "base", "--optim.steps", "3") == 2
    assert run_study("--only", "base") == 0


def test_a_study_file_may_have_lists_in_place_of_tuples():
    text = STUDY.replace('weights=""', 'weights="tiny.pt"').replace("(64, 64)", "[64, 64]")
    Path("tuned.py").write_text(text, "utf-8")
    study = load_study(Path("tuned.py"))
    jobs = jobs_of(study, Path("st"))
    check_data(study, Path("st"), jobs)
    assert len(prepare_initial(study, jobs)) == 1


@pytest.mark.parametrize("corrected", [0, pytest.param(1, marks=pytest.mark.slow)])
def test_an_extension_can_be_corrected_until_a_run_begins_it(corrected, monkeypatch):
    assert run_study("--only", "base") == 0
    with monkeypatch.context() as patch:
        patch.setattr("semraft.studies.runner.run_jobs", lambda *_: {})
        assert run_study("--only", "base", "--extend", "10") == 0
    assert run_study("--only", "base", "--extend", str(corrected)) == 0
    assert (
        states(Path("st"))[RUN.name]["steps"] == read("st/summary.json")["runs"][0]["step"] == 2 + corrected
    )
    assert run_study("--only", "base", "--extend", str(corrected - 1)) == 2


def test_a_run_cannot_leave_the_extension_that_its_study_has_planned():
    assert run_study() == 0
    assert run_study("--only", "base", "--extend", "2") == 0
    for options in ({"extend": 1}, {"extend": 2, "peak": 1e-6}):
        with pytest.raises(ValueError, match="2 steps"):
            semraft.train(WEIGHTED, resume=True, **options)
    semraft.train(WEIGHTED, resume=True, extend=2)
    semraft.train(WEIGHTED, resume=True, extend=1)
    assert {entry["step"] for entry in summarize_study(Path("st"))[1]["runs"]} == {4}


def test_a_run_stays_finished_if_its_own_extension_stops_before_logging():
    assert run_study("--only", "base", "--validate-every", "10") == 0
    assert run(["train", "--resume", str(RUN), "--extend", "3", "--max-minutes", "0"]) == 75
    assert states(Path("st"))[RUN.name]["state"] == "done"


@pytest.mark.slow
def test_extending_one_run_in_micro_batches_does_not_block_a_study_that_trains_batch_norm():
    options = ("--only", "base", "--model.arch", "large", "--model.weights", "random", "--optim.steps", "1")
    assert run_study(*options) == 0
    semraft.train(RUN, resume=True, extend=1, optim={"micro_batch": 1})
    assert run_study(*options) == 0


def test_a_finished_study_answers_only_for_its_own_data(capsys):
    def run_on(root, *options):
        return run_study("--only", "base", "--data.root", root, *options)

    assert run_on("yard") == 0
    shutil.copytree("yard", "other")
    np.save("other/5.npy", -np.load("yard/5.npy"))
    assert run_on("other") == 2
    assert "5.npy" in read("st/summary.json")["changes"][0]
    assert "--data.root yard" in capsys.readouterr().err
    assert run_on("absent") == 2
    Path("yard").rename("moved")
    assert [run_on("yard"), run_on("moved")] == [0, 0]
    assert read("st/summary.json")["changes"] == []
    assert run_on("other", "--overwrite") == 0
    assert read(RUN / "config.json")["data"]["root"] == "other"


def write_own_term(file, variant, penalty, term="mine"):
    definition = (
        f"def rough(inputs):\n    return torch.stack([flow.{penalty}().mean() for flow in inputs.flows])\n"
        f"TERMS = {{{term!r}: semraft.Term(values=rough)}}\n"
    )
    text = STUDY.replace("weighted=", f"{variant}=").replace("class-weight:0.2,classes=forklift", f"{term}:1")
    Path(file).write_text(f"import torch\nimport semraft\n{definition}{text}", "utf-8")
    return file


def test_a_run_is_not_reused_for_a_term_with_other_code(capsys):
    assert run_study("--only", "l1", file=write_own_term("first.py", "l1", "abs")) == 0
    assert run_study("--only", "copy", file=write_own_term("second.py", "copy", "abs")) == 0
    assert run_study("--only", "l1", file="first.py") == 0
    capsys.readouterr()
    for option in ([], ["--retrain"], ["--accept-edits"]):
        assert run_study("--only", "l2", *option, file=write_own_term("second.py", "l2", "square")) == 2
        assert "loss term mine in" in capsys.readouterr().err
    assert run_study("--only", "l2", file=write_own_term("second.py", "l2", "square", "squared")) == 0
    edited = write_own_term("first.py", "l3", "exp")
    assert [run_study("--only", "l3", *option, file=edited) for option in ([], ["--retrain"])] == [2, 0]
    assert list(states(Path("st"))) == ["l2-seed0", "l3-seed0"]
    assert Path("st/earlier/1/runs/l1-seed0").exists()


def test_a_plugin_that_replaces_a_built_in_term_does_not_inherit_its_runs(capsys):
    built_in = edit_study("built_in.py", "class-weight:0.2,classes=forklift", "smoothness:1")
    assert run_study("--only", "weighted", file=built_in) == 0
    assert run_study("--only", "own", file=write_own_term("own.py", "own", "abs", "smoothness")) == 2
    assert "smoothness of semraft" in capsys.readouterr().err


def test_a_started_study_records_no_extension_with_a_mistyped_root():
    assert run_study("--only", "base") == 0
    before = Path("st/study.json").read_bytes()
    assert run_study("--extend", "1", "--data.root", "absent") == 2
    assert Path("st/study.json").read_bytes() == before
