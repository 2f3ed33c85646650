"""The study `divergence`, whose controls each lack one ingredient of the collapse."""

import json
from dataclasses import replace
from pathlib import Path
from statistics import fmean

import pytest

from semraft.cli import main
from semraft.config import RunConfig, to_json
from semraft.config.recipes import RECIPES
from semraft.models.weights import build_model
from semraft.studies.built_in.catalog import STUDIES
from semraft.studies.job import Job
from semraft.studies.preflight import StudyStopped, check_comparable
from semraft.training.faults.altered_training import draw_seed
from semraft.training.faults.fault_config import HALF_SOFTMAX, UNSCALED_MASK
from semraft.training.records.provenance import fingerprints
from semraft.training.run_data import training_data
from tests.e2e.jobs import run_jobs_in_this_process

STUDY = STUDIES["divergence"]


def test_each_control_lacks_one_ingredient_and_nothing_else() -> None:
    ingredients = {
        variant: (bool(config.loss.terms), HALF_SOFTMAX in config.altered, UNSCALED_MASK in config.altered)
        for variant, config in STUDY.variants.items()
    }
    assert ingredients == {
        "as-committed": (True, True, True),
        "without-v1": (False, True, True),
        "exact-softmax": (True, False, True),
        "with-factor": (True, True, False),
        "base": (False, True, False),
    }
    assert STUDY.to_json()["differences"]["base"].keys() == {"loss.terms", "altered"}


def test_the_rate_is_that_of_the_observed_collapse() -> None:
    optim = STUDY.variants["as-committed"].optim
    assert fmean(map(optim.rate_at, range(500, 5000))) == pytest.approx(4e-4, rel=0.02)


@pytest.mark.slow
def test_it_runs_at_toy_size(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    run_jobs_in_this_process(monkeypatch)
    options = (
        "--weights random --model.arch tiny --precision float32 --data.world.size 96 160 --data.crop 64 96 "
        "--data.validation-pairs 2 --optim.steps 2 --num-updates 2 --validation-updates 2 --seeds 0"
    )
    assert main.run(["study", "run", "divergence", *options.split(), "--out", str(tmp_path)]) == 0
    assert len(list(tmp_path.glob("runs/*/checkpoints/last.pt"))) == 5


@pytest.mark.extended
def test_the_three_seeds_that_were_one_are_refused(tmp_path: Path) -> None:
    """The original code ignored the seed, so its three seeds were the same run."""
    config = replace(RECIPES["world-base"].config, altered=("fixed-draws",))
    data = replace(config.data, crop=(64, 72), world=replace(config.data.world, size=(72, 96), scenes=5))
    config = replace(config, data=data, model=replace(config.model, weights="things.pth"))
    datasets, shares = training_data(data)
    weights = build_model(replace(config.model, weights=""), 0).state_dict()

    def begin(seed: int, wanted: RunConfig) -> Job:
        job = Job(study=tmp_path / str(len(wanted.altered)), variant="v1", seed=seed, steps=9)
        job.config.parent.mkdir(parents=True, exist_ok=True)
        job.run.mkdir(parents=True)
        begun = replace(wanted, seed=seed)
        ran = replace(begun, precision="float32", model=replace(begun.model, batch_norm="freeze"))
        job.config.write_text(to_json(begun))
        (job.run / "config.json").write_text(to_json(ran))
        record = {
            "data": {"train": [], "validation": {}},
            "fingerprints": fingerprints(begun, weights, datasets, shares, draw_seed(begun)),
        }
        (job.run / "environment.json").write_text(json.dumps(record))
        return job

    with pytest.raises(StudyStopped, match=r"v1: seeds 0 and 42 .*sample order.*first batches"):
        check_comparable([begin(seed, config) for seed in (0, 42, 1234)], "v1")
    check_comparable([begin(seed, replace(config, altered=())) for seed in (0, 42)], "v1")
