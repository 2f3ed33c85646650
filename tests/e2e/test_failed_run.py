"""A run that diverges ends with exit code 1, and its folder does not pass for good weights."""

import json

import pytest
import torch

import semraft
from semraft.cli import main
from semraft.distributed import TrainingStopped
from semraft.results.report.report import write_report
from semraft.training import fixed_pairs
from tests.unit.results.analysis.page import Page

pytestmark = pytest.mark.extended

OPTIONS = [
    "--weights",
    "small",
    "--data.crop",
    "64",
    "96",
    "--data.world.size",
    "64",
    "96",
    "--data.world.scenes",
    "8",
    "--optim.batch",
    "1",
    "--data.validation-pairs",
    "2",
    "--data.validate-on-train",
    "--num-updates",
    "2",
    "--validation-updates",
    "2",
    "--data.workers",
    "0",
    "--device",
    "cpu",
    "--precision",
    "float32",
    "--saved-pairs",
    "0",
]


def lines_of(file):
    return [json.loads(line) for line in file.read_text("utf-8").splitlines()]


def test_a_heavy_term_fails_the_run_and_has_one_name_everywhere(tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(fixed_pairs, "PAIRS", 4)
    run = tmp_path / "run"
    heavy = "--loss.terms semantic-v1:200 --optim.learning-rate 1e-3 --optim.steps 60 --validate-every 20"
    command = ["train", "world-base", *OPTIONS, *heavy.split(), "--health-every", "4", "--out", str(run)]
    for words in (command, ["train", "--resume", str(run)]):
        assert main.run(words) == 1
        assert "best.pt" in capsys.readouterr().err.splitlines()[-1]
    with pytest.raises(TrainingStopped, match="diverged"):
        semraft.train(run, resume=True)
    for refused in (
        ["evaluate", str(run), "--dataset", "world"],
        ["convert", str(run), f"{run}.safetensors"],
    ):
        assert main.run(refused) == 2
        assert "step-000020.pt" in capsys.readouterr().err
    assert semraft.load(run / "checkpoints" / "best.pt").arch == "small"

    assert main.run(["diagnose", str(run), "--json"]) == 0
    diagnosis = json.loads(capsys.readouterr().out)
    assert (diagnosis["outcome"], diagnosis["causes"]) == ("diverged", [])
    of_terms = {symptom["name"] for symptom in diagnosis["symptoms"] if "term" in symptom}
    assert of_terms == {"term-dominant"}
    assert diagnosis["loss_shares"][0]["largest_pct"] > 80
    text = write_report([run], tmp_path / "report.html")
    assert "--experiments" in text
    assert "by experiment: semraft diagnose " in Page((tmp_path / "report.html").read_text("utf-8")).text
    assert "trains nothing" not in text


@pytest.mark.slow
def test_the_fixed_pairs_change_no_weight_and_are_no_validation_set(tmp_path, monkeypatch):
    def train(name):
        short = ["--optim.steps", "4", "--validate-every", "2", "--no-validate-start"]
        assert main.run(["train", "world-base", *OPTIONS, *short, "--out", str(tmp_path / name)]) == 0
        return tmp_path / name

    scored = train("scored")
    monkeypatch.setattr(fixed_pairs, "PAIRS", 0)
    unscored = train("unscored")
    assert not (unscored / "fixed_pairs.jsonl").exists()
    lines = lines_of(scored / "fixed_pairs.jsonl")
    assert [line["step"] for line in lines] == [0, 2, 4]
    assert len({line["zero_flow_epe"] for line in lines}) == 1
    assert 0 < lines[0]["epe"] < lines[0]["zero_flow_epe"]
    assert max(0, 1 - lines[0]["epe"]) < lines[0]["1px"] <= 1  # Markov's inequality.
    weights = (semraft.load(run).state_dict() for run in (scored, unscored))
    torch.testing.assert_close(*weights, rtol=0, atol=0)
    assert {line["split"] for line in lines_of(scored / "metrics.jsonl")} == {
        "train",
        "world-val",
        "world-train",
    }
