"""A run records the code that it has run, names a term that trains nothing, and can be published."""

import json
import os
import sys
from pathlib import Path

import pytest
import torch

import semraft
from semraft.cli.main import run
from semraft.config import changed, with_terms
from semraft.evaluation.training_overlap import training_overlap
from semraft.plugins.registry import use_plugins
from semraft.results.analysis.runs import load_run
from semraft.results.analysis.variants import variants
from semraft.results.report import report
from semraft.runs.device_log import DEVICE_LOG
from semraft.studies import runner
from semraft.studies.study import load_study
from semraft.training import loop
from semraft.training.request import RunRequest
from semraft.training.step import training_step
from tests.e2e.small_study import STUDY, enter, environment, report_of, run_study, train, write_inputs
from tests.unit.storage.edited_source import UPDATE, edit_source

pytestmark = [pytest.mark.extended, pytest.mark.usefixtures("own_imports")]

TERMS = """
import semraft

def flat(inputs):
    return inputs.prediction.flow.diff(dim=-1).abs().mean()

TERMS = {
    "detached": semraft.Term(values=lambda inputs: flat(inputs).detach()),
    "rounded": semraft.Term(values=lambda inputs: (flat(inputs) + 1).round()),
    "absent": semraft.Term(values=lambda x: flat(x) * (x.labels1 == 13).any(), needs=("labels1",)),
    "sound": semraft.Term(values=flat),
}
"""
NETWORK = """
import torch
from acme_core.size import CHANNELS

class Network(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.layer = torch.nn.Conv2d(CHANNELS, 2, 1)

    def forward(self, image1, image2, num_updates):
        return [self.layer(torch.cat([image1, image2], dim=1) / 25)]

class Replayed(Network):
    output = torch.zeros(1, 2, 64, 64)

    def forward(self, image1, image2, num_updates):
        (flow,) = super().forward(image1, image2, num_updates)
        return [self.output.detach().copy_(flow) if self.training else flow]

ARCHITECTURES = {"fresh": Network, "replayed": Replayed}
"""


@pytest.fixture(autouse=True)
def inputs(tmp_path, monkeypatch):
    enter(tmp_path, monkeypatch)
    monkeypatch.setattr(report, "write_page", lambda *_: None)
    write_inputs()


def write_network():
    Path("acme/acme_core").mkdir(parents=True)
    Path("acme/acme_core/size.py").write_text("CHANNELS = 6", "utf-8")
    Path("acme/net.py").write_text(NETWORK, "utf-8")
    return ["acme/net.py"]


def summary():
    return json.loads(Path("st/summary.json").read_text("utf-8"))


@pytest.mark.slow
def test_a_report_neither_drops_nor_averages_a_run_of_edited_equations(monkeypatch):
    before = train("before")
    edit_source(monkeypatch)
    same, other = train("same"), train("other", seed=1)
    for edited in (same, other):
        text = report_of(before, edited)
        assert f"{UPDATE}: before / {edited.name}" in " ".join(text.split())
        assert "duplicates" not in text
        assert len(variants([load_run(before), load_run(edited)])) == 2
    assert " ± " in report_of(same, other).split("seeds  step")[1]


def test_a_study_does_not_continue_after_an_edit(monkeypatch, capsys):
    assert run_study("--only", "base") == 0
    edit_source(monkeypatch, "losses/objective.py")
    assert run_study("--only", "base", "--seeds", "0", "1") == 2
    assert "other code in losses/objective.py" in capsys.readouterr().err
    assert summary()["variants"] == {"base": [0]}
    assert "--retrain" in summary()["verdict"]["headline"]


def test_a_run_that_resumes_after_an_edit_records_both_versions(monkeypatch, capsys):
    train("run")
    edit_source(monkeypatch)
    assert run(["train", "--resume", "run", "--extend", "1"]) == 2
    assert run(["train", "--resume", "run", "--extend", "1", "--accept-edits"]) == 0
    assert f"{UPDATE}) after step 1" in capsys.readouterr().err
    edits = environment("run")["edits"]
    assert [(entry["after_step"], list(entry["files"])) for entry in edits] == [(0, []), (1, [f"{UPDATE}:"])]
    assert UPDATE not in report.write_report([Path("run")], Path("report.html"), step=1)


def test_a_run_without_a_record_of_edits_resumes_with_a_notice(monkeypatch, capsys):
    record = environment(train("run"))
    del record["edits"]
    Path("run/environment.json").write_text(json.dumps(record), "utf-8")
    edit_source(monkeypatch)
    assert run(["train", "--resume", "run", "--extend", "1", "--accept-edits"]) == 0
    assert UPDATE in capsys.readouterr().err
    assert [entry["after_step"] for entry in environment("run")["edits"]] == [1]


def test_a_term_without_a_gradient_is_named_before_the_first_step(capsys):
    def step(*arguments):
        printed.append(capsys.readouterr().err)
        return training_step(*arguments)

    printed = []
    Path("terms.py").write_text(TERMS, "utf-8")
    names = ("detached", "rounded", "absent", "sound")
    config = with_terms(load_study(Path("mine.py")).variants["base"], *(f"{name}:1" for name in names))
    with use_plugins("terms.py"):
        loop.train(RunRequest(config, Path("run"), step=step))
    assert [name for name in names if f"'{name}' has no gradient" in printed[0]] == list(names[:3])
    verdict = json.loads(Path("run/verdict.json").read_text("utf-8"))
    assert [one["term"] for one in verdict["symptoms"] if one["name"] == "dead-term"] == list(names[:3])


def test_a_built_in_term_is_named_if_its_encoder_is_frozen():
    folder = train("run", model={"freeze": ["features"]}, loss={"terms": ["matching:1"]})
    assert any("'matching' has no effect" in text for text in environment(folder)["warnings"])


def test_the_summary_of_a_study_repeats_its_dead_terms(monkeypatch, capsys):
    monkeypatch.setattr(runner, "write_report", report.write_report)
    study = STUDY.replace('"class-weight:0.2,classes=forklift"', '"detached:1", "absent:1", "sound:1"')
    Path("mine.py").write_text(TERMS + study, "utf-8")
    assert run_study() == 0
    assert [line.split()[:2] for line in summary()["dead_terms"]] == [
        ["weighted-seed0:", "detached"],
        ["weighted-seed0:", "absent"],
    ]
    printed = " ".join(capsys.readouterr().out.split())
    assert printed.count("term trains nothing") == 2
    assert "'detached' has no gradient" in printed


def test_the_statistics_are_right_for_a_network_that_reuses_its_output():
    options = {"plugins": write_network(), "optim": {"steps": 4}, "validate_every": 4, "log_every": 1}
    errors = []
    for arch in ("fresh", "replayed"):
        folder = train(arch, model={"arch": arch}, **options)
        lines = (folder / "pulse.jsonl").read_text("utf-8").splitlines()
        errors.append(
            [*(json.loads(line)["epe_px"] for line in lines), *load_run(folder).curve("train", "epe")[1]]
        )
    assert len(errors[0]) == 8
    assert errors[1] == pytest.approx(errors[0])


def test_a_callers_step_gets_the_fields_that_the_run_does_not_read():
    def step(state, batch, *arguments):
        seen.append(batch.labels2)
        return training_step(state, batch, *arguments)

    seen = []
    header, *rows = Path("yard/pairs.csv").read_text("utf-8").splitlines()
    rows = [f"{header},labels2", *(f"{row},{number}.png" for number, row in enumerate(rows))]
    Path("yard/pairs.csv").write_text("\n".join(rows), "utf-8")
    loop.train(
        RunRequest(
            changed(load_study(Path("mine.py")).variants["base"], optim={"steps": 1}), Path("run"), step=step
        )
    )
    assert isinstance(seen[0], torch.Tensor)


def test_the_job_of_a_study_finds_the_modules_of_the_working_directory_last(monkeypatch):
    monkeypatch.setenv(DEVICE_LOG, os.devnull)
    monkeypatch.setattr(sys, "path", [entry for entry in sys.path if entry])
    Path("flatness.py").write_text(TERMS, "utf-8")
    Path("parts").mkdir()
    Path("parts/terms.py").write_text("from flatness import TERMS", "utf-8")
    before = list(sys.path)
    assert run(["losses", "--plugin", "parts/terms.py"]) == 0
    assert sys.path[: len(before)] == before


@pytest.mark.parametrize("file", ["shared.safetensors", "shared.pt"])
def test_weights_name_no_folder_or_scene_and_recognize_their_data(file, tmp_path):
    Path("yard").rename("acme-yard")
    table = Path("acme-yard/pairs.csv")
    table.write_text(table.read_text("utf-8").replace(",scene", ",acme").replace("acme,", "scene,"), "utf-8")
    data = {"train": "files-acme", "validation": ["files-acme"], "root": "acme-yard"}
    options = {"plugins": write_network(), "data": data | {"shapes": {"textures": "acme-photos"}}}
    train("acme-first", model={"arch": "fresh"}, **options)
    train("second", model={"weights": "acme-first"}, **options)
    assert run(["convert", "second", file, "--plugin", "acme/net.py"]) == 0
    content = Path(file).read_bytes()
    content += Path("second/checkpoints/best.pt").read_bytes()
    assert [name for name in (b"acme", tmp_path.name.encode()) if name in content] == []
    training, validation = (semraft.open_dataset("files", "acme-yard", split) for split in ("train", "val"))
    assert "4 of the 4 scored pairs" in training_overlap(file, training)
    assert not training_overlap(file, validation)
    Path("second/checkpoints/best.pt").rename("copy.pt")
    assert "4 of the 4 scored pairs" in training_overlap("copy.pt", training)
    Path("acme/acme_core/size.py").write_text("CHANNELS = 2 * 3", "utf-8")
    with pytest.raises(ValueError, match=r"acme_core/size\.py"):
        semraft.load(file, plugins=["acme/net.py"])


def test_two_seeds_on_one_training_pair_are_both_counted():
    first, second = (train(f"seed{seed}", seed=seed, data={"train_pairs": 1}) for seed in (0, 1))
    assert " ± " in report_of(first, second).split("seeds  step")[1]
