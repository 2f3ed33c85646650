"""Trained networks at work: shapes, padding, refinements, and inputs that are refused."""

from pathlib import Path
from typing import Literal

import cv2
import numpy as np
import pytest
import safetensors.torch
import torch

import semraft
from semraft.config import ModelConfig
from semraft.evaluation.export.conversion import convert_weights
from semraft.inference import api
from semraft.inference.pair.classical import fuse_with_classical
from semraft.models.raft import RAFT
from semraft.models.running import network
from semraft.models.weights import build_model
from semraft.sample import DamagedFile


@pytest.fixture(scope="module")
def model() -> torch.nn.Module:
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(1)
        return semraft.raft_tiny().eval()


def frame(rng: np.random.Generator, height: int = 70, width: int = 93) -> np.ndarray:
    noise = rng.integers(0, 256, (height // 4 + 1, width // 4 + 1, 3), dtype=np.uint8)
    return cv2.resize(noise, (width, height), interpolation=cv2.INTER_CUBIC)


def test_predict_is_the_last_refinement(model: torch.nn.Module, rng: np.random.Generator) -> None:
    image1, image2 = frame(rng), frame(rng)
    flow = semraft.predict(model, image1, image2, num_updates=3)
    flows = api.estimate(model, image1, image2, 3).flows
    assert flow.shape == (70, 93, 2)
    assert flow.dtype == np.float32
    assert len(flows) == 3
    np.testing.assert_allclose(flow, flows[-1], atol=1e-4)


@pytest.mark.parametrize(("top_padding", "top"), [("half", 1), ("none", 0)])
def test_padding_is_undone_where_it_was_added(
    model: torch.nn.Module, rng: np.random.Generator, top_padding: Literal["half", "none"], top: int
) -> None:
    """70 x 93 is padded to 72 x 96, with one column on the left and two on the right."""
    image1, image2 = frame(rng), frame(rng)
    padded = [
        cv2.copyMakeBorder(image, top, 2 - top, 1, 2, cv2.BORDER_REPLICATE) for image in (image1, image2)
    ]
    whole = api.estimate(model, padded[0], padded[1], 2).flows[-1]
    prediction = network.run_batch(model, [network.PairInput(image1, image2)], 2, top_padding=top_padding)
    flow = network.to_estimate(prediction).flows[-1]
    np.testing.assert_allclose(flow, whole[top : top + 70, 1:94], atol=1e-5)


def test_a_training_model_goes_on_training(rng: np.random.Generator) -> None:
    model = semraft.raft_tiny().train()
    semraft.predict(model, frame(rng), frame(rng), num_updates=1)
    assert model.training


def test_predict_refines_as_often_as_the_weights_were_validated_with(rng: np.random.Generator) -> None:
    tensors = {
        "semraft": 1,
        "arch": "tiny",
        "model": semraft.raft_tiny().state_dict(),
        "validation_updates": 3,
    }
    model = semraft.load(tensors)
    images = frame(rng), frame(rng)
    flow = semraft.predict(model, *images)
    np.testing.assert_array_equal(flow, semraft.predict(model, *images, num_updates=3))
    assert (flow != semraft.predict(model, *images, num_updates=4)).any()


@pytest.mark.parametrize(
    "image",
    [
        np.zeros((70, 93, 3), np.uint16),
        np.full((70, 93, 3), np.nan),
        np.zeros((70, 93, 2), np.uint8),
        np.zeros((3, 70, 93), np.uint8),
        torch.zeros(70, 93, 3),
    ],
    ids=["16 bits", "NaN", "two channels", "channels first", "tensor"],
)
def test_images_that_are_no_pictures_are_refused(
    model: torch.nn.Module, rng: np.random.Generator, image: object
) -> None:
    with pytest.raises(ValueError, match=r"image2: expected a uint8 .* got"):
        semraft.predict(model, frame(rng), image)


@pytest.mark.parametrize(
    ("option", "value"),
    [
        ("start", "warm"),
        ("start", np.full((70, 93, 2), np.nan, np.float32)),
        ("finish", "fuse"),
        ("precision", "fp16"),
        ("top_padding", "kitti"),
    ],
)
def test_options_that_are_none_are_refused(
    model: torch.nn.Module, rng: np.random.Generator, option: str, value: object
) -> None:
    with pytest.raises(ValueError, match=f"^{option}"):
        semraft.predict(model, frame(rng), frame(rng), 1, **{option: value})


@pytest.mark.filterwarnings("error")
def test_views_and_read_only_images_are_images(model: torch.nn.Module, rng: np.random.Generator) -> None:
    """Pillow returns read-only arrays, and `image[..., ::-1]` has strides that OpenCV rejects."""
    images = [frame(rng) for _ in range(2)]
    views = [np.asfortranarray(images[0]), images[1][..., ::-1].copy()[..., ::-1]]
    for image in views:
        image.setflags(write=False)
    flow = semraft.predict(model, *images, num_updates=1, finish="fused")
    np.testing.assert_array_equal(semraft.predict(model, *views, num_updates=1, finish="fused"), flow)


def test_weights_that_are_not_finite_are_refused() -> None:
    state = semraft.raft_tiny().state_dict()
    state["update_block.flow_head.2.bias"][0] = torch.nan
    with pytest.raises(ValueError, match=r"NaN or Inf, in update_block.flow_head.2.bias"):
        semraft.load(state)


def test_half_precision_weights_of_a_safetensors_file_are_loaded(tmp_path: Path) -> None:
    model = semraft.raft_tiny()
    half = {name: tensor.half() for name, tensor in model.state_dict().items()}
    safetensors.torch.save_file(half, tmp_path / "tiny.safetensors")
    loaded = semraft.load(tmp_path / "tiny.safetensors")
    for name, tensor in loaded.state_dict().items():
        assert tensor.dtype == torch.float32
        torch.testing.assert_close(tensor, half[name].float(), rtol=0, atol=0)
    (tmp_path / "tiny.safetensors").write_bytes(b"no tensors")
    with pytest.raises(DamagedFile, match="not a valid weights file"):
        semraft.load(tmp_path / "tiny.safetensors")


def test_refinements_start_from_a_given_flow(model: torch.nn.Module, rng: np.random.Generator) -> None:
    image1, image2 = frame(rng, 70, 93), frame(rng, 70, 93)
    start = np.broadcast_to(np.float32([-8.0, 16.0]), (9, 12, 2))[:, ::-1, ::-1]
    padded = [cv2.copyMakeBorder(image, 1, 1, 1, 2, cv2.BORDER_REPLICATE) for image in (image1, image2)]
    tensors = [torch.from_numpy(image).permute(2, 0, 1)[None].float() for image in padded]
    cells = torch.tensor([2.0, -1.0]).view(1, 2, 1, 1).expand(1, 2, 9, 12)
    with torch.inference_mode():
        expected = model(*tensors, 2, flow_init=cells).flow[0].permute(1, 2, 0).numpy()[1:71, 1:94]
    found = semraft.predict(model, image1, image2, num_updates=2, start=start)
    np.testing.assert_allclose(found, expected, atol=1e-3)


@pytest.mark.parametrize("size", [(7, 300), (93, 70), (35, 93), (12, 9), (0, 0)])
def test_a_start_with_another_aspect_ratio_is_rejected(
    size: tuple[int, int], model: torch.nn.Module, rng: np.random.Generator
) -> None:
    image = frame(rng, 70, 93)
    for function in (semraft.predict, semraft.estimate):
        with pytest.raises(ValueError, match=r"start .* aspect ratio"):
            function(model, image, image, 1, start=np.zeros((*size, 2), np.float32))


def test_a_start_keeps_its_unit_if_the_images_are_reduced(
    model: torch.nn.Module, rng: np.random.Generator
) -> None:
    small = frame(rng, 64, 96)
    large = small.repeat(2, axis=0).repeat(2, axis=1)
    start = np.full((8, 12, 2), (12, -5), np.float32)
    expected = 2 * semraft.predict(model, small, small, 1, start=start)
    found = semraft.predict(model, large, large, 1, start=2 * start, max_side=96)
    np.testing.assert_allclose(found, cv2.resize(expected, (192, 128)), atol=1e-2)


@pytest.mark.extended
def test_a_coarse_start_is_the_flow_of_the_frames_at_half_of_their_size(
    model: torch.nn.Module, rng: np.random.Generator
) -> None:
    images = frame(rng, 150, 133), frame(rng, 150, 133)
    halves = [cv2.resize(image, (67, 75), interpolation=cv2.INTER_AREA) for image in images]
    found = api.estimate(model, *images, 7, start="coarse", backward=True)
    before = api.estimate(model, *halves, 6, start="coarse", backward=True)
    np.testing.assert_array_equal(before.flows[-1], api.estimate(model, *halves, 6).flows[-1])
    for flow, small, pair in (
        (found.flows[-1], before.flows[-1], images),
        (found.backward_flow, before.backward_flow, images[::-1]),
    ):
        start = small * np.float32([133 / 67, 2])
        np.testing.assert_allclose(flow, api.estimate(model, *pair, 7, start=start).flows[-1], atol=1e-3)


@pytest.mark.extended
def test_the_last_flow_is_fused_where_that_is_asked_for(
    model: torch.nn.Module, rng: np.random.Generator
) -> None:
    images = frame(rng), frame(rng)
    alone, found = (
        api.estimate(model, *images, 8, backward=True, finish=finish) for finish in ("none", "fused")
    )
    np.testing.assert_array_equal(found.flows[6], alone.flows[6])
    np.testing.assert_array_equal(
        found.flows[7], fuse_with_classical(*images, alone.flows[7], alone.flows[5])
    )
    back = alone.backward_flow
    np.testing.assert_array_equal(found.backward_flow, fuse_with_classical(*images[::-1], back, back))
    assert (found.flows[7] != alone.flows[7]).any()
    (last,) = api.estimate(model, *images, 8, finish="fused", keep="last").flows
    np.testing.assert_array_equal(last, found.flows[7])


def test_flow_is_carried_forward_to_where_it_leads() -> None:
    flow = np.zeros((96, 128, 2), np.float32)
    flow[32:64, 32:64] = 16, 0
    carried = network.carried_forward(flow)
    assert carried.shape == (12, 16, 2)
    np.testing.assert_array_equal(carried[4:8, 6:10], np.broadcast_to(np.float32([16, 0]), (4, 4, 2)))
    assert (carried[:4] == 0).all()
    assert (carried[4:8, :4] == 0).all()
    gone = np.full_like(flow, 500)
    assert (network.carried_forward(gone) == 0).all()


@pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
def test_shipped_weights_predict_as_they_were_validated(tmp_path: Path, rng: np.random.Generator) -> None:
    model, images = semraft.load(), rng.integers(0, 256, (2, 128, 136, 3), dtype=np.uint8)
    coarse, zero = (semraft.predict(model, *images, 1, start=start) for start in ("coarse", "zero"))
    assert np.array_equal(semraft.predict(model, *images, 1), coarse)
    assert not np.array_equal(coarse, zero)
    assert np.array_equal(semraft.predict(model, *images, 1, finish="rigid"), coarse)
    convert_weights(semraft.load("small"), tmp_path / "own.pt", "semraft")
    assert as_validated(semraft.load(tmp_path / "own.pt")) == ("coarse", "rigid")
    convert_weights(semraft.load("small"), tmp_path / "public.pth", "princeton")
    assert as_validated(semraft.load(tmp_path / "public.pth")) == ("zero", "none")
    assert as_validated(build_model(ModelConfig(arch="small", weights="small"), 0)) == ("zero", "none")


def as_validated(model: RAFT) -> tuple[str, str]:
    return model.validation_start, model.validation_finish
