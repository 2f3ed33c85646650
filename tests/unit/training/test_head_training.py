"""The decoder learns, by itself or beside the flow, and a run with frozen flow leaves the flow unchanged."""

import itertools
import json
import shutil

import numpy as np
import pytest
import torch

import semraft
from semraft.config import changed, load_config
from semraft.config.recipes import RECIPES
from semraft.data.still_motion import move_still
from semraft.distributed import OutOfTime
from semraft.evaluation.export.conversion import convert_weights
from semraft.models import hub
from semraft.models.raft import RAFT
from semraft.models.running.settings import resolve_settings
from semraft.models.weights import build_model, inference_settings
from semraft.training.checks.weight_warnings import weight_warnings
from semraft.training.head_training import head_warnings, record_frame_height
from semraft.training.loop import train
from semraft.training.records.resuming import extend_run
from semraft.training.request import RunRequest
from semraft.training.state import initial_state, resolve_config
from semraft.training.step import training_step
from tests.e2e.commands import lines, weights
from tests.helpers import collate, make_sample
from tests.unit.inference.estimator.scene.street import street
from tests.unit.training.head_configs import ALONE, CPU, with_only


def take_step(config, pairs=2):
    config = resolve_config(changed(config, optim={"batch": pairs}), CPU)
    state = initial_state(config, CPU)
    rng = np.random.default_rng(0)
    training_step(state, collate([make_sample(rng, 64, 72) for _ in range(pairs)]), config)
    return state.model


@pytest.mark.slow
def test_the_decoder_learns_and_the_flow_stays_the_same(tmp_path):
    """A constant class scores an mIoU below 5 %."""
    config = changed(ALONE, optim={"steps": 100}, data={"validation_pairs": 8}, validate_every=50)
    run = train(RunRequest(config, tmp_path / "run"))
    best = max((line for line in lines(run) if "miou_pct" in line), key=lambda line: line["miou_pct"])
    assert best["miou_pct"] > 20
    assert best["iou_pct_road"] > 60
    assert torch.load(run / "checkpoints/best.pt")["step"] == best["step"]
    assert json.loads((run / "verdict.json").read_text("utf-8"))["causes"] == []
    before = semraft.load()
    after = semraft.load(run)
    assert after.decoder.training_height == 72
    assert inference_settings(after) == inference_settings(before)
    images = 255 * torch.rand(2, 1, 3, 64, 75, generator=torch.Generator().manual_seed(0))
    with torch.no_grad():
        prediction = after(*images, 2)
        assert torch.equal(prediction.flow, before(*images, 2).flow)
        torch.testing.assert_close(after.segment(images[1]), prediction.segmentation2, atol=1e-3, rtol=0)
    pair = street()[:2]
    assert np.array_equal(semraft.predict(after, *pair), semraft.predict(before, *pair))


@pytest.mark.slow
@pytest.mark.parametrize("is_of_earlier_release", [False, True])
def test_a_checkpoint_with_heads_passes_on_its_kind_of_pass(is_of_earlier_release, tmp_path):
    config = resolve_config(ALONE, CPU)
    first = tmp_path / "first.pt"
    initial_state(config, CPU).save(first, config)
    stored = torch.load(first) | {"untrained_heads": []}
    if is_of_earlier_release:
        del stored["short_pass"]
    torch.save(stored, first)
    config = changed(config, model={"weights": str(first)})
    initial_state(config, CPU).save(tmp_path / "second.pt", config)
    convert_weights(semraft.load(first), tmp_path / "copy.safetensors", "semraft")
    for name in ("first.pt", "second.pt", "copy.safetensors"):
        assert resolve_settings(semraft.load(tmp_path / name)).short_pass != is_of_earlier_release


@pytest.mark.parametrize(
    ("log2_scale", "probability", "height"), [(-1, 0.8, 72), (-1, 0.2, 144), (1, 1, 144)]
)
def test_a_decoder_that_learns_on_reduced_frames_records_their_height(log2_scale, probability, height):
    augment = {"min_log2_scale": -1.0, "max_log2_scale": log2_scale, "scale_probability": probability}
    config = changed(ALONE, data={"augment": augment})
    model = build_model(config.model, config.seed)
    record_frame_height([model], config, [semraft.open_dataset("world", size=(144, 96))])
    assert model.decoder.training_height == height


@pytest.mark.extended
@pytest.mark.parametrize(("along", "calls"), [("truth", 0), ("prediction", 1)])
def test_the_iterations_run_only_for_a_loss_that_reads_them(along, calls, monkeypatch):
    seen = []
    refine = RAFT.refine
    monkeypatch.setattr(RAFT, "refine", lambda *given: seen.append(1) or refine(*given))
    take_step(with_only(ALONE, "segmentation:1", f"temporal-consistency:1,along={along}"))
    assert len(seen) == calls


@pytest.mark.extended
def test_micro_batches_give_the_gradient_of_the_whole_batch():
    config = changed(ALONE, optim={"clip_norm": 0.0})
    models = [take_step(changed(config, optim={"micro_batch": size}), pairs=3) for size in (0, 2)]
    whole, split = (torch.cat([one.grad.flatten() for one in model.decoder.parameters()]) for model in models)
    assert (whole - split).norm() < 0.02 * whole.norm()


@pytest.mark.extended
def test_the_heads_have_their_own_learning_rate():
    """AdamW's first step changes a weight by the learning rate."""
    config = changed(ALONE, model={"freeze": ()}, optim={"head_lr": 0.01, "weight_decay": 0.0})
    before = build_model(config.model, config.seed).state_dict()
    after = take_step(config).state_dict()
    for name, peak in (("decoder.classify.bias", 0.01), ("update_block.flow_head.2.bias", 1e-4)):
        assert (after[name] - before[name]).abs().max() == pytest.approx(peak / 25, rel=0.05)


@pytest.mark.extended
def test_an_untrained_head_is_reported_in_training_and_when_it_is_loaded(tmp_path):
    config = with_only(changed(ALONE, model={"freeze": ()}, optim={"steps": 1}), "temporal-consistency:1")
    with pytest.warns(UserWarning, match="segmentation keeps its random weights"):
        run = train(RunRequest(config, tmp_path / "run"))
    with pytest.warns(UserWarning, match="segmentation .* untrained"):
        network = semraft.load(run)
    with pytest.raises(ValueError, match="segment needs a trained decoder"):
        semraft.segment(network, torch.zeros(3, 64, 64, dtype=torch.uint8))


def test_the_temporal_loss_on_a_new_decoder_is_reported():
    config = RECIPES["camvid-temporal"].config
    model = build_model(config.model, config.seed)
    (warning,) = head_warnings(config, model)
    assert "the decoder is new" in warning
    assert head_warnings(RECIPES["viper-temporal"].config, model) == []
    model.untrained_heads = ()
    assert head_warnings(config, model) == []


def test_a_missing_backbone_folder_is_not_looked_up_on_the_hub(tmp_path):
    with pytest.raises(ValueError, match="the folder does not exist"):
        build_model(changed(ALONE, model={"backbone": str(tmp_path / "missing")}).model, 0)


@pytest.mark.parametrize(("term", "named"), [("census:1", "nothing"), ("segmentation:share=1", "weight")])
def test_frozen_flow_rejects_losses_that_cannot_train_a_head(term, named, tmp_path):
    with pytest.raises(ValueError, match=named):
        train(RunRequest(with_only(ALONE, term), tmp_path / "run"))


@pytest.mark.extended
@pytest.mark.parametrize("family", [pytest.param("resnet", marks=pytest.mark.slow), "dinov2"])
def test_a_run_with_a_backbone_resumes_exactly_without_its_folder(family, tmp_path):
    folder = tmp_path / "backbone"
    sizes = {
        "resnet": {"embedding_size": 8, "hidden_sizes": [8, 12, 16, 20], "depths": [1] * 4},
        "dinov2": {"hidden_size": 16, "num_hidden_layers": 3, "num_attention_heads": 2},
    }
    with hub.imported_transformers("the test") as library:
        original = library.AutoModel.from_config(library.AutoConfig.for_model(family, **sizes[family]))
        original.save_pretrained(folder)
    config = changed(ALONE, model={"backbone": str(folder)})
    whole = train(RunRequest(config, tmp_path / "whole"))
    stopped = tmp_path / "stopped"
    with pytest.raises(OutOfTime):
        train(RunRequest(config, stopped, max_minutes=1, clock=itertools.count(0.0, 100.0).__next__))
    shutil.rmtree(folder)
    train(RunRequest(load_config(stopped / "config.json"), stopped, resume=True))
    torch.testing.assert_close(weights(stopped), weights(whole), atol=0, rtol=0)
    model = semraft.load(stopped)
    assert inference_settings(model) == inference_settings(semraft.load())
    torch.testing.assert_close(model.backbone.network.state_dict(), original.state_dict(), atol=0, rtol=0)


def test_the_flow_of_a_moved_still_aligns_its_frames():
    sample = semraft.open_dataset("world", size=(72, 112))[0]
    moved = move_still(sample, 8.0, np.random.default_rng(0))
    batch = collate([moved])
    warped, inside = semraft.warp(batch.image2, batch.flow)

    def misfit(image):
        return (image - batch.image1).mean(dim=1)[inside].std()

    assert misfit(warped) < misfit(batch.image2) / 2


def test_the_balanced_loss_equals_its_definition():
    generator = torch.Generator().manual_seed(0)
    logits = torch.randn(4, 12, 5, 7, generator=generator, dtype=torch.float64, requires_grad=True)
    labels = torch.tensor([0, 0, 0, 3, 10, 255])[torch.randint(6, (4, 5, 7), generator=generator)]
    labels[3] = 255
    entropies = []
    dices = []
    for of_frame, truth in zip(logits[:3], labels[:3], strict=True):
        probabilities = of_frame.softmax(0)[:, truth != 255]
        truth = truth[truth != 255]
        weight = ((truth == truth[:, None]).double().mean(1) + 0.005) ** -0.5
        entropies.append(-weight / weight.mean() * probabilities[truth, range(len(truth))].log())
        for label in truth.unique():
            own = truth == label
            dices.append(1 - 2 * probabilities[label, own].sum() / (probabilities[label].sum() + own.sum()))
    expected = torch.cat(entropies).mean() + 2 * torch.stack(dices).mean()
    found = semraft.losses.segmentation(*logits.chunk(2), *labels.chunk(2), balance=0.5, dice=2.0)
    torch.testing.assert_close(found, expected)
    torch.testing.assert_close(torch.autograd.grad(found, logits), torch.autograd.grad(expected, logits))


def test_a_learning_rate_that_reaches_no_weight_is_reported():
    model = build_model(ALONE.model, ALONE.seed)
    config = changed(ALONE, optim={"learning_rate": 1e-3})
    (warning,) = weight_warnings(config, model, {})
    assert "optim.head_lr=0.001" in warning
    for other in (ALONE, changed(config, optim={"head_lr": 0.0}), changed(config, model={"freeze": ()})):
        assert weight_warnings(other, model, {}) == []


def test_the_peak_of_a_frozen_flow_is_the_rate_of_the_heads(tmp_path):
    (tmp_path / "checkpoints").mkdir()
    (tmp_path / "checkpoints/last.pt").touch()
    optim = extend_run(tmp_path, ALONE, 2, 1e-3).optim
    assert optim.cycles[-1].peak * optim.head_lr / optim.learning_rate == pytest.approx(1e-3)
    assert extend_run(tmp_path, ALONE, 2, None).optim.steps == 5


@pytest.mark.extended
def test_a_decoder_records_the_height_of_the_reduced_frames(tmp_path):
    data = {"augment": {"min_log2_scale": -1.0, "max_log2_scale": -1.0}, "validation": ()}
    run = train(RunRequest(changed(ALONE, data=data, optim={"steps": 1}), tmp_path / "run"))
    saved = torch.load(run / "checkpoints/last.pt")
    assert saved["model"]["decoder.frame_height"] == 64
    assert saved["short_pass"] == "auto"
