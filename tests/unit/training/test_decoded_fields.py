"""A run decodes only the fields that it uses, and those keep their values."""

from pathlib import Path

import numpy as np
import pytest
import torch

import semraft
from semraft.cli.main import run
from semraft.config import DataConfig, changed, parse_term
from semraft.config.recipes import RECIPES
from semraft.data.chosen_fields import only_fields
from semraft.data.loader import training_batches, training_sample
from semraft.data.synthetic.world.export import synthesize
from semraft.losses.objective import objective
from semraft.losses.terms import TERMS
from semraft.training import loop, run_data
from semraft.training.decoded_fields import for_training
from semraft.training.read_fields import source_roles
from semraft.training.request import RunRequest
from semraft.training.state import initial_state
from semraft.training.step import predict
from tests.unit.training.tiny_run import CONFIG, last


@pytest.mark.parametrize(("name", "is_packed"), [("viper", False), ("viper", True), ("virtual-kitti", False)])
def test_each_field_can_be_read_alone(tmp_path: Path, name: str, is_packed: bool) -> None:
    root = tmp_path / "files"
    synthesize(root, name, train=1, val=1, size=(64, 96), seed=0)
    if is_packed:
        assert run(["data", "pack", str(root), "--dataset", name, "--out", str(tmp_path / "pack")]) == 0
    whole = semraft.open_dataset(name, tmp_path / "pack" if is_packed else root, split="train")
    config = DataConfig(crop=(64, 64))
    assert {"labels2", "instances2"} <= whole.provides
    for number, field in enumerate(sorted(whole.provides - {"backward_flow", "backward_valid"})):
        roles = source_roles([field], name)
        part = only_fields(whole, roles)
        sample = part[0]
        assert {other for other in whole.provides if getattr(sample, other) is not None} == roles
        expected, found = (training_sample(number, 0, [one], [1.0], config).sample for one in (whole, part))
        for kept in ("image1", "image2", "flow", "valid", field):
            assert np.array_equal(getattr(found, kept), getattr(expected, kept))


@pytest.mark.slow
@torch.no_grad()
def test_no_term_depends_on_a_field_that_is_left_out() -> None:
    base = changed(CONFIG, model={"heads": ("occlusion", "decoder")})
    state = initial_state(base, torch.device("cpu"))
    of_recipes = [term for recipe in RECIPES.values() for term in recipe.config.loss.terms]
    terms = [*(parse_term(f"{name}:1") for name in TERMS), *of_recipes]
    for term in {(term.name, term.mask, term.labels, term.where): term for term in terms}.values():
        config = changed(base, loss={"terms": (term,)})
        whole, weights = run_data.checked_training_data(config)
        totals = []
        for datasets in (whole, for_training(whole, config)):
            batch, _ = next(training_batches(datasets, weights, config.data, 0, config.optim))
            totals.append(
                objective(predict(state, batch, config), batch, config.loss, {term.name: 1.0}).total
            )
        assert totals[0] == totals[1], term


@pytest.mark.extended
def test_a_run_with_v1_never_decodes_instance_maps(tmp_path: Path) -> None:
    synthesize(tmp_path / "viper", "viper", train=1, val=1, size=(64, 96), seed=0)
    maps = list(tmp_path.glob("viper/*/inst/*/*.png"))
    assert len(maps) == 4
    for path in maps:
        path.write_bytes(b"not an image")
    data = {"train": "viper", "validation": ("viper",), "root": str(tmp_path / "viper")}
    config = changed(CONFIG, data=data, optim={"steps": 1}, loss={"terms": (parse_term("semantic-v1:0.5"),)})
    assert last(loop.train(RunRequest(config, tmp_path / "run")))["step"] == 1
