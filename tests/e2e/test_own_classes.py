"""A user's classes reach the decoder, its scores and all of its outputs."""

import csv
import itertools
import json
from dataclasses import replace

import numpy as np
import pytest
import torch
from markupsafe import escape

import semraft
from semraft.cli.main import run
from semraft.config import AugmentConfig, changed, load_config, parse_term
from semraft.config.recipes import RECIPES
from semraft.data.files.pictures import read_colors, read_ids, write_ids, write_image
from semraft.data.labels.label_images import identify_classes
from semraft.data.labels.native_classes import native_classes
from semraft.data.loader import training_sample
from semraft.distributed import OutOfTime
from semraft.evaluation.export.conversion import mix_weights
from semraft.inference.objects.decoder_objects import DecoderSource
from semraft.losses.objective import term_inputs
from semraft.models.conditioning import classes_of_labels, classes_of_logits
from semraft.models.running.settings import resolve_settings
from semraft.sample import Prediction
from semraft.storage.spreadsheet import format_csv
from semraft.training.loop import train
from semraft.training.muon import is_hidden_matrix
from semraft.training.request import RunRequest
from tests.helpers import collate, make_sample
from tests.unit.inference.decoders import color_network, random_network
from tests.unit.ops.class_lists import named, numbered

NAMES = ("background", 'Auto, "klein"', "<b>яма</b> 坑", "speed_bump")
COLORS = np.array([(90, 90, 90), (250, 30, 30), (30, 250, 30), (30, 30, 250)], np.uint8)
FILE_IDS = np.array([0, 40, 7, 200], np.uint8)


def write_classes(root, commons=("", "car", "", ""), more=()):
    rows = zip(FILE_IDS.tolist(), NAMES, commons, (f"#{bytes(color).hex()}" for color in COLORS), strict=True)
    (root / "classes.csv").write_text(format_csv([("id", "name", "common", "color"), *rows, *more]), "utf-8")


def true_ids(number):
    ids = np.zeros((64, 96), np.uint8)
    for place, label in enumerate(np.roll([1, 2, 3], number)):
        ids[8 + 4 * number : 32 + 4 * number, 4 + 32 * place : 28 + 32 * place] = label
    return ids


@pytest.fixture
def root(tmp_path, monkeypatch):
    """Write images whose pixels have the colors of their classes."""
    monkeypatch.chdir(tmp_path)
    root = tmp_path / "data"
    root.mkdir()
    rows = [("image1", "labels1", "split")]
    for number in range(5):
        write_image(root / f"{number}.png", COLORS[true_ids(number)])
        write_ids(root / f"mask{number}.png", FILE_IDS[true_ids(number)])
        rows.append((f"{number}.png", f"mask{number}.png", "train" if number < 3 else "val"))
    (root / "pairs.csv").write_text(format_csv(rows), "utf-8")
    write_classes(root)
    return root


def configure(root, steps=1, weights="small", **data):
    return changed(
        RECIPES["files-segmentation"].config,
        data={"root": str(root), "crop": (64, 96), "workers": 0, **data},
        model={"weights": weights},
        optim={"steps": steps},
        device="cpu",
        precision="float32",
    )


@pytest.mark.extended
def test_the_classes_are_learned_and_named_in_every_output(root, tmp_path, capsys):
    train(RunRequest(configure(root, steps=25), tmp_path / "run"))
    assert run(["convert", "run", "own.safetensors"]) == 0
    model = semraft.load("own.safetensors")
    assert model.class_names == semraft.Stream(model).class_names == NAMES

    capsys.readouterr()
    command = "evaluate run --dataset files --root data --json a.json --per-sample a.csv"
    assert run(command.split()) == 0
    table = capsys.readouterr().out
    metrics = json.loads((tmp_path / "a.json").read_text("utf-8"))["metrics"]
    columns = next(csv.reader((tmp_path / "a.csv").read_text("utf-8").splitlines()))
    assert run(["report", "run", "--out", "report.html"]) == 0
    page = (tmp_path / "report.html").read_text("utf-8")
    images = [root / "3.png", root / "4.png"]
    semraft.predict_files(model, images, "out", formats=["labels"], average_classes=False, num_updates=1)
    files = sorted((tmp_path / "out").glob("*_labels.png"))
    found = np.stack([read_ids(file) for file in files])
    true = np.stack([true_ids(3), true_ids(4)])
    assert np.array_equal(read_colors(files[0]), COLORS[found[0]])
    assert native_classes(identify_classes(files).table) == model.class_list
    for label, name in enumerate(NAMES):
        iou = 100 * np.sum((found == label) & (true == label)) / np.sum((found == label) | (true == label))
        assert iou > 50
        assert metrics[f"iou_pct_{name}"] == pytest.approx(iou, abs=0.1)
        assert f"  {name} " in table
        assert f"iou_pct_{name}" in columns
        assert f"</i>{escape(name)}</span>" in page
        assert f">{escape(name)}</th>" in page


@pytest.mark.extended
def test_false_cars_on_the_background_lower_the_iou_or_cause_a_warning(root, tmp_path, capsys):
    all_cars = color_network()
    all_cars.segment = lambda images: torch.eye(12)[10].view(1, 12, 1, 1).expand(1, 12, *images.shape[2:])
    scored = semraft.evaluate(all_cars, "files", root=root)
    assert scored.metrics[f"iou_pct_{NAMES[1]}"] == pytest.approx(100 * 24 * 24 / (64 * 96))
    assert not scored.mostly_ignored
    scored = semraft.evaluate(all_cars, "files", root=root, classes="common")
    assert scored.metrics["iou_pct_car"] == 100
    assert scored.mostly_ignored.startswith("91%")

    write_classes(root, ("ignored", "car", "road", "road"))
    for command in (
        "data check data --dataset files",
        "train files-segmentation --data.root data --data.crop 64 96 --optim.steps 1 --out run",
        "evaluate run --dataset files --root data",
    ):
        assert run(command.split()) == 0
        assert "72% of the pixels" in "".join(capsys.readouterr()), command
    assert len(semraft.load("run").class_names) == 12


def test_the_ids_stay_on_their_pixels_in_a_pack_and_in_the_augmentation(root):
    write_classes(root, more=[(41, NAMES[1], "car", "")])
    write_ids(root / "mask0.png", np.array([0, 41, 7, 200], np.uint8)[true_ids(0)])
    assert run(["data", "pack", "data", "--out", "pack", "--dataset", "files"]) == 0
    dataset = semraft.open_dataset("files", "pack", split="train")
    assert tuple(entry.name for entry in dataset.classes) == NAMES
    dataset = replace(dataset, target_classes=dataset.classes[::-1])
    geometric = AugmentConfig(brightness=0, contrast=0, saturation=0, hue_turns=0, max_log2_scale=1)
    config = replace(configure(root).data, augment=geometric)
    for number in range(6):
        sample = training_sample(number, 0, [dataset], [1], config).sample
        is_near = np.abs(COLORS[::-1][sample.class_ids1].astype(int) - sample.image1).max(axis=2) < 100
        assert is_near.mean() > 0.99
        assert np.array_equal(sample.labels1, np.where(sample.class_ids1 == 2, 10, 255))


@pytest.mark.slow
def test_fine_tuning_on_150_classes_keeps_the_known_outputs(root, tmp_path, capsys):
    model = random_network("segmentation")
    model.decoder.set_classes(named("Speed-Bump cone background"), seed=5)
    torch.save(model.state_dict(), "start.pt")
    more = [(number, f"c{number}", "sky", "") for number in range(50, 196)]
    write_classes(root, ("building", "car", "road", "road"), more)
    write_ids(root / "mask0.png", 192 + true_ids(0))
    command = "train files-segmentation --data.root data --data.crop 64 96 --optim.steps 2 --weights start.pt"
    options = "--data.classes native --optim.micro-batch 1 --optim.head-lr 1e-9 --optim.ema 0.5 --out run"
    assert run(f"{command} {options}".split()) == 0
    printed = "".join(capsys.readouterr())
    assert "the decoder learns 150 classes" in printed
    tuned = semraft.load("run")
    assert len(tuned.class_names) == 150
    for before, after in zip(model.decoder.output_layers(), tuned.decoder.output_layers(), strict=True):
        torch.testing.assert_close(after.weight[[3, 0]], before.weight[[0, 2]])
    again = train(RunRequest(configure(root, weights="run"), tmp_path / "again"))
    assert semraft.load(again).class_list == tuned.class_list


@pytest.mark.extended
def test_a_mixture_resumes_and_gains_an_added_class(root, tmp_path):
    config = configure(root, steps=3, train="files,world", world={"size": (64, 96), "scenes": 2})
    with pytest.raises(OutOfTime):
        train(RunRequest(config, tmp_path / "run", max_minutes=1, clock=itertools.count(0.0, 100.0).__next__))
    write_classes(root, more=[(3, "cone", "", "")])
    train(RunRequest(load_config(tmp_path / "run/config.json"), tmp_path / "run", resume=True))
    assert semraft.load("run").class_names == (*NAMES, "cone")


@pytest.mark.parametrize("heads", [("segmentation", "warp-occlusion"), ("decoder-down", "occlusion")])
def test_muon_skips_the_output_layers_with_any_number_of_classes(heads):
    model = random_network(*heads)
    model.decoder.set_classes(numbered(0, 19))
    for name, parameter in model.named_parameters():
        if name.startswith(("decoder", "occlusion")) and parameter.ndim > 1:
            assert is_hidden_matrix(name, parameter) == (len(parameter) not in (1, 4, 19)), name


def test_the_flows_losses_and_the_conditioning_get_the_common_classes():
    classes = named("background van:car lane:road taxi:car")
    ids = torch.from_numpy(true_ids(0)).long()[None]
    common = torch.tensor([255, 10, 0, 10])[ids]
    logits = 100 * torch.eye(4)[ids].movedim(-1, 1)
    torch.testing.assert_close(classes_of_logits(logits, classes), classes_of_labels(common))
    batch = collate([make_sample(np.random.default_rng(0), 64, 96)])
    prediction = Prediction(flows=[batch.flow], segmentation1=logits, segmentation2=logits, classes=classes)
    inputs = term_inputs(parse_term("label-warp:1,labels=decoder"), prediction, batch, batch.valid)
    assert torch.equal(inputs.labels1, common)


def test_the_decoders_objects_follow_the_common_classes(root):
    model = color_network(classes=semraft.open_dataset("files", root).classes)
    settings = resolve_settings(model, 1, "float32", "zero", "none")
    options = semraft.ObjectOptions(object_classes=(NAMES[1],))
    found = DecoderSource(model, settings, options).find_objects(COLORS[true_ids(0)])
    assert found.classes == ("car",)
    assert np.array_equal(found.ids > 0, true_ids(0) == 1)
    with pytest.raises(ValueError, match=r"'cone'.*column `common`"):
        DecoderSource(color_network(classes=named("background cone")), settings)


@pytest.mark.slow
def test_the_terms_of_the_flow_do_not_need_common_classes(root, tmp_path):
    semraft.write_flow(root / "0.flo", np.ones((64, 96, 2), np.float32))
    table = "image1,image2,labels1,labels2,flow\n0.png,1.png,mask0.png,mask1.png,0.flo"
    (root / "pairs.csv").write_text(table, "utf-8")
    terms = ("semantic-v1:1", "signed-distance:1,mask=none", "label-warp:1,mask=none", "boundary-weight:1")
    config = changed(
        configure(root, validation=()),
        model={"heads": (), "freeze": ()},
        loss={"terms": tuple(map(parse_term, terms))},
        num_updates=1,
    )
    losses = {}
    for name, commons in {"own": ("", "car", "", ""), "common": ("road", "car", "sky", "person")}.items():
        write_classes(root, commons)
        train(RunRequest(config, tmp_path / name))
        line = json.loads((tmp_path / name / "metrics.jsonl").read_text("utf-8").splitlines()[0])
        losses[name] = {key: value for key, value in line.items() if key.endswith("_loss")}
    assert losses["common"]["semantic_loss"] > 0
    assert losses["own"] == pytest.approx(losses["common"], rel=1e-4)


def test_a_control_does_not_see_the_classes_of_the_decoder(root):
    batch = semraft.collate([semraft.open_dataset("files", root)[0]])
    term = parse_term("smoothness:1,labels=none")
    batch = replace(batch, class_ids1=torch.from_numpy(true_ids(0))[None].long())
    assert term_inputs(term, Prediction(flows=[batch.flow]), batch, batch.valid).batch.class_ids1 is None


def test_augment_keeps_the_classes_and_another_transform_does_not(root):
    crop = semraft.Augment((40, 56), AugmentConfig(enabled=False))
    sample = semraft.open_dataset("files", root, transform=crop)[0]
    assert np.array_equal(COLORS[sample.class_ids1], sample.image1)
    assert semraft.open_dataset("files", root, transform=lambda sample: sample).classes == ()


def test_decoders_with_their_classes_in_another_order_are_not_mixed():
    first = random_network("segmentation")
    second = random_network("segmentation")
    first.decoder.set_classes(named("cone bump"), 0)
    second.decoder.set_classes(named("bump cone"), 0)
    with pytest.raises(ValueError, match="same order"):
        mix_weights(first, second, 0.5)
