"""Real runs diverge late, and the study's answer takes that from their own diagnoses."""

import shutil
from itertools import product

import pytest
import torch

from semraft.cli import data_commands
from semraft.config import changed
from semraft.studies.built_in.catalog import STUDIES
from semraft.studies.folder import store_study
from semraft.studies.study import override, with_seeds
from semraft.training.loop import train
from semraft.training.request import RunRequest
from semraft.training.step import training_step
from tests.unit.results.summaries import summarize_study

pytestmark = pytest.mark.slow

VARIANTS = ("base", "v1")
SEEDS = (0, 1, 2)
LAST_HEALTHY_STEP = 6


def drifting_step(state, *arguments):
    if state.step >= LAST_HEALTHY_STEP:
        *_, flow_bias = state.model.update_block.flow_head.parameters()
        with torch.no_grad():
            flow_bias += 0.5
    return training_step(state, *arguments)


@pytest.fixture(scope="module")
def trained(tmp_path_factory):
    """Return a toy study, and a folder with a stable and a drifting version of each of its runs."""
    folder = tmp_path_factory.mktemp("runs")
    data_commands.synthesize(folder / "data", "viper", 8, 8, (80, 96))

    def shrink(config):
        data = {"root": str(folder / "data"), "crop": (64, 64), "validation_pairs": 8}
        optim = {"steps": 10, "learning_rate": 1e-6, "ema": 0.0}
        return changed(config, data=data, optim=optim, validate_every=2, device="cpu")

    study = with_seeds(override(STUDIES["viper-demo"], shrink), SEEDS)
    for name, seed in product(VARIANTS, SEEDS):
        train(RunRequest(study.job_config(name, seed), folder / "stable" / f"{name}-seed{seed}"))
        train(
            RunRequest(
                study.job_config(name, seed), folder / "drifting" / f"{name}-seed{seed}", step=drifting_step
            )
        )
    return study, folder


@pytest.mark.parametrize(("variant", "count"), [("v1", 1), ("v1", 2), ("v1", 3), ("base", 1)])
def test_the_answer_begins_with_the_seeds_that_diverged(variant, count, trained, tmp_path):
    study, folder = trained
    store_study(tmp_path, study, VARIANTS)
    for name, seed in product(VARIANTS, SEEDS):
        version = "drifting" if name == variant and seed < count else "stable"
        run = f"{name}-seed{seed}"
        shutil.copytree(
            folder / version / run, tmp_path / "runs" / run, ignore=shutil.ignore_patterns("*.pt")
        )
    _, summary = summarize_study(tmp_path)
    assert [(entry["variant"], entry["kind"]) for entry in summary["broken"]] == [
        (variant, "diverged")
    ] * count
    assert summary["before_break"]["step"] == LAST_HEALTHY_STEP
    assert summary["verdict"]["headline"].startswith(f'{count} of 3 seeds of "{variant}"')
    assert summary["verdict"]["results"][0]["reason"] != "not-significant"
