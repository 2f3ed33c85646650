"""The files of weighted objects, pretrained plugins and photographs of earlier releases are opened."""

import pickle
from pathlib import Path

import numpy as np
import pytest
import torch

import semraft
from semraft.config import load_config
from semraft.data.files.pictures import read_ids
from semraft.runs.pair_scores import read_pair_scores
from tests.e2e.jobs import run_jobs_in_this_process
from tests.releases.stored import assert_same_losses, files_of, last_checkpoint, read_json
from tests.releases.write_classes import LANES, PLACES, photograph
from tests.releases.write_files import run
from tests.releases.write_objects import MIRRORED_IDS, RUNS, SEGMENT

pytestmark = [files_of("objects"), pytest.mark.usefixtures("in_a_copy")]


@pytest.mark.parametrize("name", RUNS)
def test_a_stopped_run_ends_as_the_uninterrupted_one(name):
    whole = last_checkpoint(f"{name}-whole")
    assert last_checkpoint(name)["step"] < whole["step"]
    plugin = "--plugin pretrained.py" if name == "pretrained" else ""
    run(f"train --resume {name} {plugin}")
    assert_same_losses(name, f"{name}-whole")
    for key, tensor in last_checkpoint(name)["model"].items():
        if key.endswith("num_batches_tracked"):  # It shows which layers of batch norm were trained.
            assert tensor == whole["model"][key], key


def test_the_settings_keep_their_meaning():
    assert read_json("pretrained/config.json")["model"]["weights"] == "plugin:mine"
    assert load_config(Path("pretrained/config.json")).model.has_plugin_weights
    (term,) = load_config(Path("weighted/config.json")).loss.terms
    assert (term.name, term.weight) == ("class-weight", 0.2)
    assert load_config(Path("frozen/config.json")).model.freeze == ("context",)


def test_a_study_of_the_objects_repeats_no_run_and_keeps_its_results(monkeypatch):
    run_jobs_in_this_process(monkeypatch)
    assert list(Path("study/jobs").glob("study-*.lock"))
    assert "epe_objects" in read_pair_scores(Path("study/runs/objects-seed0"), 1).names
    done = {file: file.read_bytes() for file in Path("study").rglob("metrics.jsonl")}
    before = read_json("study/summary.json")["verdict"]["results"]
    run("study run objects.py --out study")
    assert {file: file.read_bytes() for file in Path("study").rglob("metrics.jsonl")} == done
    assert before
    for old, new in zip(before, read_json("study/summary.json")["verdict"]["results"], strict=True):
        assert {"changes", "outcome"} <= old.keys() <= new.keys()
        for key in ("variant", "control", "state", "better_in", "worse_in", "not_measured"):
            assert new[key] == old[key], key


def test_a_pack_with_escaped_names_is_read():
    assert list(Path("times-pack").rglob("12%3A30.png*"))
    (sample,) = semraft.open_dataset("files", "times-pack")
    np.testing.assert_array_equal(sample.image1[..., ::-1], photograph(0))
    np.testing.assert_array_equal(sample.image2[..., ::-1], photograph(1))


def test_embedded_images_are_read_also_with_an_empty_record_of_sources():
    Path("embedded/converted-labels/sources.json").write_text("{}", "utf-8")
    dataset = semraft.open_dataset("files", "embedded")
    file = dataset.pairs[0].files["image1"]
    assert file.parent.name == "embedded-images"
    number = PLACES.index(file.name.partition(".")[0])
    np.testing.assert_array_equal(dataset[0].image1[..., ::-1], photograph(number))
    assert dataset.classes[dataset[0].class_ids1[40, 8]].name == LANES[0]


def test_a_photograph_is_segmented_again_into_its_folder():
    labels = Path("segmented/photograph_labels.png")
    before = read_ids(labels)
    Path("segmented/photograph_overlay.png").unlink()
    run(f"{SEGMENT} --out segmented")
    assert (read_ids(labels) == before).mean() > 0.99
    assert Path("segmented/photograph_overlay.png").is_file()


def test_a_pickled_dataset_keeps_the_sides_of_its_classes():
    old = pickle.loads(Path("sided.pickle").read_bytes())
    new = semraft.open_dataset("files", "embedded")
    assert old.mirrored_ids == MIRRORED_IDS
    assert not old.pairs[0].ignores_orientation
    np.testing.assert_array_equal(old[0].class_ids1, new[0].class_ids1)


def test_a_pickled_network_keeps_the_batch_norm_of_its_frozen_encoder():
    model = pickle.loads(Path("frozen.pickle").read_bytes()).train()
    assert {layer.training for layer in model.modules() if isinstance(layer, torch.nn.BatchNorm2d)} == {False}
