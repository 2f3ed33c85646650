"""A module without semraft's base class gets heads, coarse flows and the checkpoint of its library."""

import json
from pathlib import Path

import numpy as np
import pytest
import torch
from torch import nn
from torch.nn import functional as F

import semraft
from semraft.cli.main import run
from semraft.config import load_config
from semraft.data.files.pictures import write_image
from semraft.models.custom import CustomNetwork
from semraft.plugins.registry import use_plugins
from tests.unit.plugins.made import plugin_of

pytestmark = pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")

SHORT = (
    "--optim.steps 1 --optim.batch 1 --data.crop 64 96 --data.world.size 64 96 --data.workers 0 "
    "--data.validation-pairs 1"
)


class Wrapper(nn.Module):
    def __init__(self):
        super().__init__()
        self.net = nn.Conv2d(6, 2, 3, padding=1)
        self.register_buffer("scale", torch.tensor(255.0))

    def forward(self, image1, image2, num_updates):
        return [self.net(torch.cat([image1, image2], 1) / self.scale)]


class WithFeatures(Wrapper):
    def __init__(self):
        super().__init__()
        self.decoder = nn.Conv2d(3, 16, 4, 4)  # Neither its name nor its resolution is semraft's.

    def forward(self, image1, image2, num_updates):
        flows = super().forward(image1, image2, num_updates)
        first, second = self.decoder(image1 / 255), self.decoder(image2 / 255)
        return semraft.Prediction(flows=flows, features1=first, features2=second)


class WithClasses(Wrapper):
    def forward(self, image1, image2, num_updates):
        first, second = (
            F.one_hot(torch.where(image[:, 0] > 127, 7, 2), 12).permute(0, 3, 1, 2).float()
            for image in (image1, image2)
        )
        flows = super().forward(image1, image2, num_updates)
        return semraft.Prediction(flows=flows, segmentation1=first, segmentation2=second)


class Pyramid(nn.Module):
    def __init__(self, strides):
        super().__init__()
        self.strides = strides
        self.levels = nn.Parameter(torch.tensor([1.0, -2.0]).repeat(len(strides), 1))

    def forward(self, image1, image2, num_updates):
        batch, _, height, width = image1.shape
        return [
            level.view(1, 2, 1, 1).expand(batch, 2, height // stride, width // stride)
            for level, stride in zip(self.levels, self.strides, strict=True)
        ]


class Looping(Wrapper):
    def forward(self, image1, image2, num_updates):
        return super().forward(image1, image2, 1) * num_updates


class Branching(Wrapper):
    def forward(self, image1, image2, num_updates):
        return super().forward(image1, image2, 1) * (1 if num_updates == 1 else 2)


@pytest.fixture
def with_networks(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    networks = {"wrapper": Wrapper, "features": WithFeatures, "classes": WithClasses}
    with use_plugins([plugin_of(ARCHITECTURES=networks)]):
        yield


def make_images():
    return 255 * torch.rand(2, 2, 3, 64, 72, generator=torch.Generator().manual_seed(0))


@pytest.mark.parametrize("head", ["segmentation", "decoder"])
def test_the_decoder_trains_the_features_that_a_module_returns(head):
    network = CustomNetwork(WithFeatures()).add_heads([head], seed=0)
    prediction = network(*make_images())
    assert prediction.segmentation2.shape == (2, 12, 64, 72)
    prediction.segmentation2.square().sum().backward()
    assert network.module.decoder.weight.grad.any()


@pytest.mark.parametrize("kind", [Wrapper, WithFeatures])
def test_heads_are_restored_from_a_state_dict_in_their_order(kind):
    network = CustomNetwork(kind()).add_heads(["segmentation", "warp-occlusion"], seed=3).eval()
    loaded = CustomNetwork(kind()).eval()
    loaded.load_state_dict(network.state_dict())
    assert list(dict(loaded.named_parameters())) == list(dict(network.named_parameters()))
    image1, image2 = make_images()
    torch.testing.assert_close(loaded.segment(image1), network(image1, image2).segmentation1)
    kind().load_state_dict(loaded.drop_heads().state_dict())


@pytest.mark.slow
@pytest.mark.usefixtures("with_networks")
@pytest.mark.parametrize(
    "arch", [pytest.param("features", marks=pytest.mark.slow), "wrapper --model.freeze flow"]
)
def test_a_run_trains_and_resumes_the_decoder_of_a_plain_module(arch):
    heads = "--model.heads segmentation --loss.terms segmentation:1"
    assert run(f"train world-base --arch {arch} {heads} {SHORT} --out run".split()) == 0
    before = semraft.load("run").decoder.classify.weight
    assert run(["train", "--resume", "run", "--extend", "1"]) == 0
    network = semraft.load("run")
    assert not torch.equal(network.decoder.classify.weight, before)
    assert semraft.segment(network, np.zeros((70, 90, 3), np.uint8) + 99).shape == (70, 90)


@pytest.mark.usefixtures("with_networks")
def test_the_classes_that_a_module_returns_are_predicted():
    image = np.full((64, 96, 3), 60, np.uint8)
    image[:, 48:] = 200
    for name in ("1.png", "2.png"):
        write_image(Path(name), image)
    expected = np.where(image[..., 0] > 127, 7, 2)
    np.testing.assert_array_equal(semraft.segment(WithClasses(), image), expected)
    command = "predict 1.png 2.png --formats labels --out result --arch"
    assert run(f"{command} wrapper".split()) == 2
    assert run(f"{command} classes".split()) == 0
    assert list(Path("result").rglob("*.png"))


def test_coarse_flows_are_enlarged_with_their_vectors_and_train():
    network = CustomNetwork(Pyramid([4, 1]))
    coarse, fine = network(*make_images()).flows
    torch.testing.assert_close(coarse, 4 * fine)
    coarse.sum().backward()
    assert network.module.levels.grad[0].all()


def test_a_pyramid_that_ends_coarse_is_refused_with_a_remedy():
    with pytest.raises(ValueError, match="resize_flow"):
        CustomNetwork(Pyramid([1, 4]))(*make_images())


@pytest.mark.usefixtures("with_networks")
def test_the_checkpoint_of_a_library_fits_its_wrapper():
    theirs = nn.Conv2d(6, 2, 3)
    torch.save({"state_dict": theirs.state_dict()}, "theirs.ckpt")
    assert torch.equal(semraft.load("theirs.ckpt", "wrapper").module.net.weight, theirs.weight)
    with pytest.raises(ValueError, match="do not fit"):  # This wrapper has further parameters.
        semraft.load("theirs.ckpt", "features")


@pytest.mark.parametrize(
    ("kind", "expected"), [(Wrapper, False), (WithFeatures, False), (Looping, True), (Branching, True)]
)
def test_a_module_has_iterations_only_if_it_reads_their_number(kind, expected):
    assert CustomNetwork(kind()).has_iterations == expected


@pytest.mark.extended
@pytest.mark.usefixtures("with_networks")
def test_iterations_that_never_ran_are_not_recorded(capsys):
    assert run(f"train world-base --arch wrapper {SHORT} --out run".split()) == 0
    config = load_config("run/config.json")
    assert (config.num_updates, config.validation_updates) == (1, 1)
    options = "--dataset world --size 64 96 --pairs 1 --num-updates 3 --json scores.json"
    assert run(f"evaluate run {options}".split()) == 0
    assert json.loads(Path("scores.json").read_text("utf-8"))["num_updates"] is None
    printed = "".join(capsys.readouterr())
    assert "--num-updates has no effect" in printed
    assert "different numbers" not in printed
