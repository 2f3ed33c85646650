"""`semraft label`, with tiny models of random weights, and with the default models where they download."""

import os
import shutil
import socket
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
import torch

import semraft
from semraft.cli.main import run
from semraft.config.label_models import ObjectOptions
from semraft.data.files.pictures import read_ids, write_image
from semraft.data.labels.synonyms import class_lookup
from semraft.data.objects.detections import Detection
from semraft.data.objects.files.matching import InputFrames
from semraft.inference.objects import sources
from semraft.inference.objects.pretrained import box_masks, loading
from semraft.inference.objects.pretrained.box_masks import _decode, _embed_with_sam2, _embed_without_padding
from semraft.inference.objects.pretrained.fovea import place_fovea
from semraft.inference.objects.pretrained.labeler import Labeler, without_duplicates
from semraft.inference.objects.sources import open_objects
from semraft.models.running import network
from tests.helpers import REAL_DATA, needs_real_data
from tests.patience import PATIENCE_S
from tests.torch_state import convolves_in_tf32, default_type
from tests.unit.inference.estimator.scene.street import street
from tests.unit.inference.objects.pretrained.tiny_models import save_published_families, save_tiny_models


@pytest.fixture(scope="module")
def models(tmp_path_factory):
    return save_tiny_models(tmp_path_factory.mktemp("models"))


def test_class_names_of_public_models_are_mapped():
    names = [
        "sky-other-merged",
        "Traffic Sign (Front)",
        "traffic light",
        "person, individual",
        "On Rails",
        "hot dog",
        "SUV",
        "Fire Truck",
    ]
    assert class_lookup(dict(enumerate(names))).tolist() == [7, 5, 5, 8, 11, 255, 10, 11]


@pytest.mark.extended
@pytest.mark.parametrize("kind", ["semantic", "panoptic"])
def test_segmentation_models(kind, models):
    labeler = Labeler(str(models / kind))
    classes, instances = labeler(street().image1)
    assert classes.shape == instances.shape == street().objects.shape
    assert (classes == 10).all()
    assert (instances == 1).all()
    assert "spaceship" in labeler.notice


@pytest.mark.extended
def test_a_detector_fills_its_boxes_or_asks_the_mask_model(models):
    classes, instances = Labeler(str(models / "detector"), None)(street().image1)
    expected = np.zeros((160, 384), bool)
    expected[40:120, 48:144] = True
    np.testing.assert_array_equal(instances, expected)
    np.testing.assert_array_equal(classes, np.where(expected, 10, 255))
    masked = Labeler(str(models / "detector"), str(models / "sam"))(street().image1)
    assert not np.array_equal(masked.instances, instances)
    np.testing.assert_array_equal(masked.classes == 10, masked.instances == 1)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("in_drive", "every", "widths"), [(True, 4, [64, 64]), (True, 1, [96, 128]), (False, 4, [96, 128])]
)
def test_the_models_see_the_key_frames_of_a_drive_at_a_smaller_size(
    in_drive, every, widths, models, families, monkeypatch
):
    monkeypatch.setattr(sources, "DRIVE_SIDE_PX", 64)
    monkeypatch.setattr(sources, "shared_labeler", Labeler)
    options = ObjectOptions(
        model=str(models / "detector"), mask_model=str(families / "sam2"), detect_every=every
    )
    source, seen = open_objects("detect", None, options, in_drive=in_drive), []
    model, processor, _ = source.labeler.pretrained
    processor.size = type(processor.size)(shortest_edge=64, longest_edge=96)
    for encoder in (model.model.backbone, source.labeler.sam.model.vision_encoder):
        encoder.register_forward_pre_hook(lambda _, inputs: seen.append(inputs[0].shape[3]))
    assert source.instances(0, street().image1).ids.shape == street().objects.shape
    assert seen == widths


def test_a_car_that_is_detected_twice_keeps_its_best_mask():
    weak, best, beside = np.zeros((3, 20, 40), bool)
    weak[4:12, 9:20] = best[5:12, 10:20] = beside[5:12, 17:30] = True
    found = [Detection((0, 0, 1, 1), "car", score) for score in (0.7, 0.9, 0.8)]
    kept = without_duplicates(zip(found, (weak, best, beside), strict=True))
    assert [one.score for one in kept] == [0.9, 0.8]
    np.testing.assert_array_equal(kept[0].outline(), best)


@pytest.mark.extended
def test_the_embedding_of_a_square_image_is_that_of_the_library(models, generator):
    encoder = loading.load_pretrained(str(models / "sam"), torch.device("cpu")).model.vision_encoder
    for parameter in encoder.parameters():
        parameter.data.normal_(std=0.3, generator=generator)
    pixels = torch.randn(1, 3, 96, 96, generator=generator)
    torch.testing.assert_close(
        _embed_without_padding(encoder, pixels, 96, 96), encoder(pixels).last_hidden_state
    )


@pytest.mark.extended
def test_labels_are_read_by_predict_describe_and_the_dataset(models, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    Path("drive/frames").mkdir(parents=True)
    for number, image in enumerate([*street()[:2]] * 2):
        write_image(f"drive/frames/{number:04d}.png", image)
    model = ["--model", str(models / "detector"), "--mask-model", "none"]
    assert run(["label", "drive/frames", "--out", "drive", *model]) == 0
    assert "4 of 4 frames" in capsys.readouterr().out
    instances = read_ids("drive/instances/0000.png")
    assert instances.sum() == 80 * 96

    frames = ["drive/frames/0000.png", "drive/frames/0001.png", "--fast", "--formats", "flo"]
    assert run(["predict", *frames, "--out", "stored", "--objects", "drive"]) == 0
    assert run(["predict", *frames, "--out", "detected", "--objects", "detect", *model]) == 0
    assert Path("stored/0000.flo").read_bytes() == Path("detected/0000.flo").read_bytes()

    assert run(["data", "describe", "drive"]) == 0
    sample = semraft.open_dataset("files", "drive")[0]
    np.testing.assert_array_equal(sample.labels1, np.where(instances, 10, 255))
    np.testing.assert_array_equal(sample.instances1, instances)


@pytest.mark.extended
@pytest.mark.parametrize("case", ["no extra", "empty folder", "no classes"])
def test_a_model_that_cannot_be_used_gets_one_line(case, models, tmp_path, monkeypatch, capsys):
    write_image(tmp_path / "a.png", street().image1)
    model, named = {
        "no extra": (models, "labels"),
        "empty folder": (tmp_path, "config.json"),
        "no classes": (models / "sam", "mask model"),
    }[case]
    if case == "no extra":
        monkeypatch.setattr("semraft.models.hub.find_spec", lambda name: None)
    assert run(["label", str(tmp_path / "a.png"), "--out", str(tmp_path / "out"), "--model", str(model)]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert named in line
    assert not (tmp_path / "out").exists()


@pytest.mark.extended
@pytest.mark.parametrize("named", ["corrupt", "does not fit", "is a file"])
def test_a_broken_model_folder_is_named(named, models, tmp_path):
    folder = shutil.copytree(models / "detector", tmp_path / "model")
    weights, config = folder / "model.safetensors", folder / "config.json"
    if named == "corrupt":
        weights.write_bytes(weights.read_bytes()[:5000])
    config.write_text(config.read_text("utf-8").replace('"num_queries": 1', '"num_queries": 2'))
    with pytest.raises(ValueError, match=named):
        Labeler(str(config if named == "is a file" else folder), None)


@pytest.mark.extended
def test_a_labeled_folder_of_frames_is_a_dataset_and_serves_no_other_frames(models, tmp_path):
    for number, image in enumerate([*street()[:2]] * 2):
        write_image(tmp_path / f"left_{number}.png", image)
    model = ["--model", str(models / "detector"), "--mask-model", "none"]
    assert run(["label", str(tmp_path), "--out", str(tmp_path), *model]) == 0
    assert run(["data", "describe", str(tmp_path)]) == 0
    assert semraft.open_dataset("files", tmp_path)[0].instances1.sum() == 80 * 96
    with pytest.raises(ValueError, match="no label fits"):
        open_objects(tmp_path, InputFrames.of_images([Path("right_0.png")], None))


@pytest.fixture(scope="module")
def families(tmp_path_factory):
    return save_published_families(tmp_path_factory.mktemp("families"))


@pytest.mark.extended
@pytest.mark.parametrize("family", ["rt_detr", "d_fine"])
def test_detectors_with_low_scores_and_other_class_names(family, families):
    image, model = street().image1, str(families / family)
    found = semraft.label(image, model, None)
    assert set(found.classes) == {"Pickup Truck"}
    np.testing.assert_allclose(found.scores, 0.55, atol=0.01)
    assert set(semraft.label(image, model, None, min_score=0.005, object_classes=["lamp"]).classes or ()) <= {
        "Lamp"
    }
    source = open_objects("detect", None, ObjectOptions(model=model, mask_model=None, min_score=0.7))
    assert source.instances(0, image).count == 0
    with pytest.warns(semraft.SemraftWarning, match="no object.*min_score"):
        source.finish()


@pytest.mark.extended
def test_mask2former_loads_without_the_last_norm_and_separates_the_objects_of_a_class(families):
    labeler, logits = Labeler(str(families / "mask2former")), torch.full((1, 1, 16, 24), -20.0)
    logits[..., 8:12, 2:8] = logits[..., 8:12, 14:20] = 20

    def two_cars_in_one_mask(module, inputs, outputs):
        # Every pixel goes to some query, so a second one has to take the background.
        outputs.masks_queries_logits = torch.cat([logits, -logits], dim=1)
        outputs.class_queries_logits = 50 * torch.eye(2, 3)[None]

    labeler.pretrained.model.register_forward_hook(two_cars_in_one_mask)
    found = labeler.run(street().image1)[0]
    assert found.classes == ("Pickup Truck",) * 2
    np.testing.assert_allclose(found.boxes, [[32, 80, 128, 120], [224, 80, 320, 120]], atol=1)


@pytest.mark.extended
def test_sam2_gives_masks_from_the_features_of_the_library(models, families, rng):
    labeler = Labeler(str(models / "detector"), str(families / "sam2"))
    model, square = labeler.sam.model, rng.integers(0, 256, (128, 128, 3), np.uint8)
    model.no_memory_embedding.data.normal_()
    pixels = (torch.tensor(square) / 255 - torch.tensor([0.485, 0.456, 0.406])) / torch.tensor(
        [0.229, 0.224, 0.225]
    )
    expected = model.get_image_embeddings(pixels.permute(2, 0, 1)[None])
    torch.testing.assert_close(_embed_with_sam2(model, square, 128)[0], expected, atol=1e-4, rtol=1e-3)
    assert (labeler(street().image1).instances > 0).sum() != 80 * 96


@pytest.mark.extended
@pytest.mark.parametrize("family", ["sam", "sam2"])
def test_a_mask_is_that_of_the_library_and_ends_with_its_window(
    family, models, families, monkeypatch, generator
):
    folder = models / "sam" if family == "sam" else families / "sam2"
    model = loading.load_pretrained(str(folder), torch.device("cpu")).model.requires_grad_(False)
    side, positions = (
        model.config.prompt_encoder_config.image_size,
        model.get_image_wide_positional_embeddings(),
    )
    features = model.get_image_embeddings(torch.randn(1, 3, side, side, generator=generator))
    levels, box = [features] if family == "sam" else features, np.array([20.0, 36, 60, 44])
    expected = model(
        image_embeddings=features, input_boxes=torch.tensor(box).float()[None, None], multimask_output=False
    )
    whole = _decode(model, levels, positions, box, 16)
    np.testing.assert_allclose(whole, expected.pred_masks[0, 0, 0], atol=1e-3 * np.abs(whole).max())
    monkeypatch.setattr(box_masks, "WINDOW_CELLS", 0)
    rows, columns = np.nonzero(_decode(model, levels, positions, box, 16) > -20)
    assert (rows.min(), rows.max(), columns.min(), columns.max()) == (8, 11, 4, 15)


@pytest.mark.extended
def test_folding_the_norms_of_detr_keeps_its_features(models, generator):
    backbone = Labeler(str(models / "detector"), None).pretrained.model.model.backbone.model
    for values in backbone.buffers():
        values.uniform_(0.5, 1.5, generator=generator)
    pixels = torch.randn(1, 3, 64, 96, generator=generator)
    expected = backbone(pixels).feature_maps[-1]
    loading._fold_norms(backbone)
    torch.testing.assert_close(
        backbone(pixels).feature_maps[-1], expected, rtol=1e-3, atol=1e-4 * expected.max().item()
    )


@pytest.mark.extended
@pytest.mark.parametrize("family", ["eomt", "oneformer"])
def test_other_families_are_refused(family, families):
    with pytest.raises(ValueError, match=f"{family} is a .*not supported"):
        Labeler(str(families / family))


@pytest.mark.extended
def test_a_cached_model_is_loaded_without_the_network(models, tmp_path, monkeypatch):
    repository, commit = tmp_path / "models--someone--detector", "0" * 40
    shutil.copytree(models / "detector", repository / "snapshots" / commit)
    (repository / "refs").mkdir()
    (repository / "refs" / "main").write_text(commit)
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_CACHE", str(tmp_path))
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: pytest.fail("the network was used"))
    assert Labeler("someone/detector", None)(street().image1).instances.sum() == 80 * 96


@pytest.mark.slow
def test_without_a_network_one_line_says_what_to_do(tmp_path):
    write_image(tmp_path / "a.png", street().image1)
    with socket.socket() as closed:  # It is bound but does not listen, so connections are refused.
        closed.bind(("127.0.0.1", 0))
        hub = {
            "HF_ENDPOINT": f"http://127.0.0.1:{closed.getsockname()[1]}",
            "HF_HOME": str(tmp_path),
            "HF_HUB_OFFLINE": "0",
            "NO_PROXY": "127.0.0.1",
        }
        done = subprocess.run(
            [sys.executable, "-m", "semraft", "label", "a.png", "--out", "out"],
            cwd=tmp_path, env=os.environ | hub, capture_output=True, text=True, timeout=PATIENCE_S,
        )  # fmt: skip
    assert done.returncode == 2
    announced, line = done.stderr.splitlines()
    assert "downloading" in announced
    assert "HF_HUB_OFFLINE" in line
    assert "https://huggingface.co/facebook/detr-resnet-50" in line


@pytest.mark.slow
@needs_real_data
@pytest.mark.skipif(os.environ["HF_HUB_OFFLINE"] != "0", reason="HF_HUB_OFFLINE=0 allows its download")
def test_the_default_models_find_the_cars_of_a_real_frame():
    sample = semraft.open_dataset("kitti", REAL_DATA / "kitti2015_pairs", "val")[5]
    found, cars = Labeler()(sample.image1).classes == 10, sample.labels1 == 10
    assert (found & cars).sum() / (found | cars).sum() > 0.8


@pytest.mark.extended
def test_the_classes_to_detect_may_be_a_list(models):
    options = ObjectOptions(model=str(models / "detector"), mask_model=None)
    vars(options)["object_classes"] = ["car, automobile"]  # Only the tests check the constructor's types.
    assert open_objects("detect", None, options).instances(0, street().image1).count == 1


@pytest.mark.extended
def test_the_callers_autocast_and_default_type_do_not_reach_the_models(models):
    labeler = Labeler(str(models / "detector"), str(models / "sam"))
    image = street().image1
    boxes = labeler.detect(image)
    instances = labeler(image).instances
    with torch.autocast("cpu", torch.bfloat16), default_type(torch.float64):
        assert [one.score for one in labeler.detect(image)] == [one.score for one in boxes]
        np.testing.assert_array_equal(labeler(image).instances, instances)


@pytest.mark.extended
def test_on_a_gpu_every_layer_runs_in_the_networks_turn_and_without_tf32(models, monkeypatch):
    detector = Labeler(str(models / "detector"), str(models / "sam"))
    segmenter = Labeler(str(models / "semantic"))
    on_gpu = detector.pretrained._replace(model=SimpleNamespace(device=torch.device("cuda")))
    monkeypatch.setattr(loading.Pretrained, "running", on_gpu.running)
    image = street().image1
    states = set()
    with torch.nn.modules.module.register_module_forward_pre_hook(
        lambda *_: states.add((network.NETWORK_TURN._is_owned(), convolves_in_tf32()))
    ):
        detector(image)
        detector.detect_in_view(image, place_fovea(image.shape, (80.0, 40.0)))
        box_masks.masks_in_tiles(detector.sam, image, np.array([[10.0, 10.0, 40.0, 30.0]]))
        segmenter(image)
    assert states == {(True, False)}
