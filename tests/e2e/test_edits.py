"""An edit counts for the weights and the runs that execute the edited code, and for no others."""

import json
from pathlib import Path

import pytest
import torch

import semraft
from semraft.cli.main import run
from semraft.runs.code import find_outdated
from semraft.runs.study_layout import variant_of
from semraft.storage.own_code import find_edits
from tests.e2e.small_study import STUDY, enter, environment, run_study, train, write_inputs
from tests.unit.storage.edited_source import UPDATE, edit_source

pytestmark = [pytest.mark.extended, pytest.mark.usefixtures("own_imports")]

RELU = UPDATE, "F.relu(self.candidate", "torch.tanh(self.candidate"
SQUARE = "losses/smoothness.py", "cost = difference.square()", "cost = difference.abs()"
PLUGIN = """
import semraft
from flatness import flat
from small_net import Network

TERMS = {"flat": semraft.Term(values=flat)}
ARCHITECTURES = {"mine": Network}
"""
NETWORK = """
import torch

class Network(torch.nn.Conv2d):
    def __init__(self):
        super().__init__(3, 2, 1)

    def forward(self, image1, image2, num_updates):
        return [super().forward(image2 - image1) / 25]
"""


@pytest.fixture(autouse=True)
def inputs(tmp_path, monkeypatch):
    enter(tmp_path, monkeypatch)
    write_inputs()
    study = STUDY.replace("class-weight:0.2,classes=forklift", "smoothness:1").replace("steps=2", "steps=1")
    Path("mine.py").write_text(study, "utf-8")


def test_weights_load_only_with_the_equations_of_their_training(monkeypatch, capsys):
    with monkeypatch.context() as patch:
        edit_source(patch, *RELU)
        train("run")
        assert run(["convert", "run", "copy.safetensors"]) == 0
        torch.save(semraft.load("run").state_dict(), "own.pt")
        semraft.load("own.pt")
        with pytest.raises(ValueError, match=UPDATE):
            semraft.load()
    for weights in ("run", "copy.safetensors"):
        with pytest.raises(ValueError, match=f"{UPDATE}.*accept_edits=True"):
            semraft.load(weights)
    command = ["evaluate", "run", "--dataset", "files", "--root", "yard"]
    assert [run(command), run([*command, "--accept-edits"])] == [2, 0]
    assert UPDATE in " ".join(environment(train("next", model={"weights": "run"}))["warnings"])
    semraft.load("next")


def test_weights_ignore_the_code_that_their_network_does_not_run(monkeypatch):
    edit_source(monkeypatch, *SQUARE)
    edit_source(monkeypatch, "models/convnext_update.py", "F.softplus(", "F.gelu(")
    edit_source(monkeypatch, UPDATE, "25 * logits", "0.25 * logits")  # RAFT small has no mask head.
    for file in ("ops/color.py", "ops/warp.py", "ops/kernels/cpu/census_numba.py", "training/step.py"):
        edit_source(monkeypatch, file)
    assert semraft.load().arch == "small"


@pytest.mark.parametrize("kernel", ["cpu/correlation_numba.py", "gpu/correlation_triton.py"])
def test_weights_depend_on_the_kernels_of_their_network(kernel, monkeypatch):
    edit_source(monkeypatch, f"ops/kernels/{kernel}")
    with pytest.raises(ValueError, match=kernel):
        semraft.load()


def test_a_checkpoint_of_release_0_22_has_the_edited_kernels_of_its_run(monkeypatch):
    record = environment(train("run"))
    edit_source(monkeypatch, "ops/kernels/gpu/correlation_triton.py")
    record |= {"semraft": "0.22.0", "edits": [{"after_step": 0, "files": find_edits()}]}
    Path("run/environment.json").write_text(json.dumps(record), "utf-8")
    semraft.load("run")


def test_the_weights_of_a_plugin_depend_only_on_the_files_of_their_network():
    Path("parts.py").write_text(PLUGIN, "utf-8")
    Path("small_net.py").write_text(NETWORK, "utf-8")
    Path("flatness.py").write_text("flat = lambda inputs: inputs.prediction.flow.abs().mean()", "utf-8")
    train("run", plugins="parts.py", model={"arch": "mine"}, loss={"terms": ["flat:1"]})
    Path("flatness.py").write_text("flat = lambda inputs: inputs.prediction.flow.square().mean()", "utf-8")
    Path("parts.py").write_text(PLUGIN.replace("values=flat", "values=flat, about='Flat'"), "utf-8")
    semraft.load("run", plugins="parts.py")
    Path("small_net.py").write_text(NETWORK.replace("25", "250"), "utf-8")
    with pytest.raises(ValueError, match=r"small_net\.py"):
        semraft.load("run", plugins="parts.py")


@pytest.mark.slow
def test_an_edit_outdates_only_the_variants_that_run_it(monkeypatch):
    assert run_study() == 0
    edits = {
        ("ops/census.py", "apart.sum", "apart.div_(apart + HAMMING_SOFTNESS).sum"): [],
        ("inference/estimator/state.py",): [],
        ("training/step.py",): ["base", "weighted"],
        ("data/augment.py",): ["base", "weighted"],
        ("losses/matching.py",): [],
        ("models/convnext_update.py", "F.softplus(", "F.gelu("): [],
        SQUARE: ["weighted"],
        RELU: ["base", "weighted"],
    }
    for edit, variants in edits.items():
        with monkeypatch.context() as patch:
            edit_source(patch, *edit)
            assert sorted(set(map(variant_of, find_outdated(Path("st"))))) == variants, edit


def test_an_edit_stops_the_report_until_it_is_accepted(monkeypatch, capsys):
    report = ["report", "st", "--out", "table.md"]
    assert run_study() == 0
    edit_source(monkeypatch, *SQUARE)
    capsys.readouterr()
    assert run(report) == 2
    assert SQUARE[0] in capsys.readouterr().err
    assert [run_study(), run_study("--only", "base"), run_study("--accept-edits")] == [2, 0, 0]
    assert [run_study("--seeds", "0", "1"), run(report)] == [0, 0]
    assert f"accepted a later edit of {SQUARE[0]}" in " ".join(Path("table.md").read_text("utf-8").split())
    summary = json.loads(Path("st/summary.json").read_text("utf-8"))
    assert (summary["variants"], summary["versions"]) == ({"base": [0, 1], "weighted": [0, 1]}, [])


def test_a_study_trains_only_the_outdated_variant_again(monkeypatch):
    assert run_study() == 0
    edit_source(monkeypatch, *SQUARE)
    assert run_study("--retrain") == 0
    assert [path.name for path in Path("st/earlier/1/runs").iterdir()] == ["weighted-seed0"]
    assert json.loads(Path("st/summary.json").read_text("utf-8"))["versions"] == []
