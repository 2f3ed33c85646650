"""`evaluate` scores the requested weights on the pairs that their run held out, however they are named."""

from pathlib import Path

import numpy as np
import pytest
import torch

import semraft
from semraft.config import DataConfig, RunConfig, to_json
from semraft.data.held_out import part_of_split
from semraft.data.merged_splits import merge_splits
from tests.e2e.small_study import write_inputs


@pytest.fixture(autouse=True)
def yard(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_inputs()


def store_run(name, **data):
    Path(name, "checkpoints").mkdir(parents=True)
    Path(name, "config.json").write_text(to_json(RunConfig(data=DataConfig(**data))), "utf-8")
    torch.save(semraft.raft_tiny().state_dict(), f"{name}/checkpoints/last.pt")
    return Path(name)


def evaluate(weights, **options):
    num_updates = None if weights in ("zero", None) else 1
    return semraft.evaluate(weights, "files", root="yard", num_updates=num_updates, **options)


def held_out(dataset, seed):
    return {pair.id for pair in part_of_split(dataset, "0.5", seed, "val").pairs}


@pytest.mark.parametrize("name", [semraft.load, lambda run: run / "checkpoints"], ids=["module", "folder"])
def test_the_held_out_pairs_follow_the_seed_of_the_run(name):
    dataset = semraft.open_dataset("files", "yard")
    usual = held_out(dataset, DataConfig().draw_seed)
    seed = next(seed for seed in range(20) if held_out(dataset, seed) != usual)
    rows = evaluate(name(store_run("run", draw_seed=seed)), held_out="0.5").per_sample
    assert {row["id"] for row in rows} == held_out(dataset, seed)


def test_the_split_of_a_run_may_name_its_datasets():
    rows = evaluate("zero", held_out="kitti=0.1,files=0.5").per_sample
    assert rows == evaluate("zero", held_out="0.5").per_sample
    with pytest.raises(ValueError, match="no entry for files"):
        evaluate("zero", held_out="kitti=0.1")


@pytest.mark.extended
def test_a_run_on_both_splits_holds_out_pairs_of_both():
    dataset = merge_splits(*(semraft.open_dataset("files", "yard", split) for split in ("train", "val")))
    rows = evaluate(store_run("run", train_split="all"), held_out="0.5").per_sample
    assert {row["id"] for row in rows} == held_out(dataset, DataConfig().draw_seed)


@pytest.mark.extended
@pytest.mark.parametrize("name", ["small", "raft-small", "constant"])
def test_the_path_of_a_run_is_not_read_as_a_built_in_name(name):
    run = store_run(name)
    assert semraft.load(run).arch == "tiny"
    assert evaluate(run, pairs=1).per_sample == evaluate(run.absolute(), pairs=1).per_sample


def test_a_name_that_hides_a_run_is_reported():
    store_run("zero")
    with pytest.warns(semraft.SemraftWarning, match=r"\./zero"):
        assert evaluate("zero").num_updates is None


def test_options_that_do_not_select_the_expected_pairs_are_reported():
    with pytest.warns(semraft.SemraftWarning, match="size has no effect"):
        evaluate("zero", size=(64, 64))
    with pytest.warns(semraft.SemraftWarning, match="split train"):
        semraft.evaluate("zero", semraft.open_dataset("files", "yard", "val"), held_out="0.5")


def test_still_images_need_no_flow_file():
    with open("yard/pairs.csv", "a", encoding="utf-8") as table:
        table.write("\n0b.png,,,0.png,photograph,val")
    Path("flow").mkdir()
    for number in (4, 5):
        np.save(f"flow/{number}a.npy", np.ones((64, 72, 2), np.float32))
    found = evaluate(None, flow="flow")
    assert (found.stills, found.metrics["epe"]) == (1, 1)
