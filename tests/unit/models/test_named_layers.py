"""A decoder reads a named layer of a plain module, however the module passes its frames to that layer."""

from pathlib import Path

import pytest
import torch
from torch import nn
from torch.nn import functional as F

import semraft
from semraft.cli.main import run
from semraft.config import changed, with_terms
from semraft.config.recipes import RECIPES
from semraft.models.custom import CustomNetwork
from semraft.models.named_layers import Recorder
from semraft.models.weights import build_model
from semraft.plugins.registry import use_plugins
from semraft.studies import Study
from semraft.studies.network_checks import check_networks
from semraft.studies.plan import jobs_of
from semraft.training.checks.decoder_gradient import describe_separate_decoder
from tests.unit.plugins.made import plugin_of

pytestmark = pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")

CALLS = {
    "in turn": lambda encode, first, second: (encode(first), encode(second)),
    "frame 2 first": lambda encode, first, second: (encode(second), encode(first))[::-1],
    "concatenated": lambda encode, first, second: encode(torch.cat([first, second])).chunk(2),
    "interleaved": lambda encode, first, second: (
        encode(torch.stack([first, second], 1).flatten(0, 1)).unflatten(0, (-1, 2)).unbind(1)
    ),
    "only frame 1": lambda encode, first, second: (encode(first),) * 2,
}
BASE = changed(RECIPES["world-base"].config, data={"crop": (64, 96)}, loss={"terms": ()})


class Matcher(nn.Module):
    def __init__(self, calls="in turn"):
        super().__init__()
        self.calls = calls
        self.encoder = nn.Sequential(nn.Conv2d(3, 8, 8, 8), nn.BatchNorm2d(8))
        self.update = nn.Conv2d(16, 2, 1)

    def forward(self, image1, image2, num_updates):
        features = torch.cat(CALLS[self.calls](self.encoder, image1 / 255, image2 / 255), 1)
        return [F.interpolate(self.update(features), scale_factor=8) for _ in range(num_updates)]


@pytest.fixture
def with_matcher(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with use_plugins([plugin_of(ARCHITECTURES={"matcher": Matcher})]):
        yield


def with_decoder(**model):
    return with_terms(changed(BASE, model={"heads": ("segmentation",), **model}), "segmentation:1")


@pytest.mark.parametrize("batch", [1, 3])
@pytest.mark.parametrize("calls", CALLS)
def test_the_decoder_gets_the_features_of_each_frame_and_trains_the_layer(calls, batch):
    network = CustomNetwork(Matcher(calls))
    network.read_layer("encoder")
    network.add_heads(["segmentation"], 0).eval()
    images = 255 * torch.rand(2, batch, 3, 64, 72, generator=torch.Generator().manual_seed(0))
    prediction = network(*images, 2)
    torch.testing.assert_close(prediction.features1, network.module.encoder(images[0] / 255))
    torch.testing.assert_close(prediction.features2, network.module.encoder(images[1] / 255))
    prediction.segmentation2.square().sum().backward()
    assert network.module.encoder[0].weight.grad.any()


def test_the_padding_of_the_images_is_removed_from_the_features():
    images = torch.zeros(1, 3, 64, 96)
    layer = nn.AvgPool2d(16)
    recorder = Recorder({"pool": layer}, images)
    recorder.add_padding((12, 20, 32, 16))
    rows, columns = torch.meshgrid(torch.arange(-32, 80.0), torch.arange(-12, 116.0), indexing="ij")
    with recorder.recording():
        layer(torch.stack([columns, rows])[None])
    expected = F.avg_pool2d(torch.stack([columns, rows])[None, :, 32:96, 12:108], 8)
    torch.testing.assert_close(recorder.read("pool", 0), expected, atol=1e-4, rtol=0)


@pytest.mark.parametrize("name", ["encodr", "update"])
def test_an_unsuitable_name_gets_the_suitable_ones(name):
    with pytest.raises(ValueError, match=r"one of encoder \(1/8\), or"):
        CustomNetwork(Matcher()).read_layer(name)


@pytest.mark.usefixtures("with_matcher")
@pytest.mark.parametrize(
    ("model", "remedy"),
    [
        ({"arch": "matcher"}, "encoder (1/8)"),
        ({"arch": "matcher", "decoder_layer": "encoder", "freeze": ("encoder",)}, "freeze"),
        ({"arch": "tiny", "freeze": ("features",)}, "freeze"),
        ({"arch": "matcher", "decoder_layer": "encoder"}, ""),
        ({"arch": "matcher", "freeze": ("flow",)}, ""),
        ({"arch": "tiny", "freeze": ("context",)}, ""),
    ],
)
def test_a_decoder_that_cannot_change_the_flow_is_reported(model, remedy):
    config = with_decoder(**model)
    problem = describe_separate_decoder(config, build_model(config.model, 0))
    assert remedy in problem
    assert bool(problem) == bool(remedy)


@pytest.mark.usefixtures("with_matcher")
def test_a_study_refuses_such_a_decoder_only_if_it_asks_about_it():
    def check(base, variant):
        study = Study(name="mine", about="", variants={"base": base, "new": variant}, base="base", seeds=(0,))
        check_networks(study, jobs_of(study, Path()), {}, is_local=False)

    separate = with_decoder(arch="matcher")
    check(separate, with_terms(separate, "semantic-v1:1"))
    with pytest.raises(ValueError, match=r"variant new.*decoder.layer"):
        check(changed(BASE, model={"arch": "matcher"}), separate)


@pytest.mark.extended
@pytest.mark.usefixtures("with_matcher")
def test_the_weights_of_a_run_keep_their_layer():
    options = (
        "--arch matcher --model.heads segmentation --model.decoder-layer encoder --loss.terms segmentation:1 "
        "--optim.steps 1 --optim.batch 1 --data.crop 64 96 --data.world.size 64 96 --data.workers 0 "
        "--data.validation-pairs 1 --optim.ema 0.9"
    )
    assert run(f"train world-base {options} --out run".split()) == 0
    assert run(["train", "--resume", "run", "--extend", "1"]) == 0
    assert run(["convert", "run", "run.safetensors"]) == 0
    network = semraft.load("run.safetensors")
    network.segment(255 * torch.rand(1, 3, 70, 90)[..., :64, :88]).sum().backward()
    assert network.module.encoder[0].weight.grad.any()
