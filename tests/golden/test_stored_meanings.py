"""Stored labels and weights keep their meaning: each id its class, and each network its outputs."""

import zlib

import numpy as np
import pytest
import torch

from semraft.config import ModelConfig
from semraft.data.labels.native_classes import native_classes
from semraft.data.labels.public_classes import CAMVID_32_CLASSES
from semraft.data.labels.taxonomy import LABEL_TABLES
from semraft.models.weights import build_model
from tests.golden.files import golden_value
from tests.helpers import collate, make_sample

NETWORKS = {
    "tiny": (("segmentation", "warp-occlusion"), "decoder"),
    "small": (("decoder-down", "occlusion"), "truth"),
    "large": (("decoder",), "none"),
    "sea-raft-s": (("occlusion",), "truth"),
}
OUTPUTS = ("flow", "features1", "features2", "occlusion", "segmentation1", "segmentation2", "uncertainty")


def test_the_public_label_tables(request):
    tables = LABEL_TABLES | {"camvid-32": CAMVID_32_CLASSES}
    found = {name: [str(tuple(entry)) for entry in classes] for name, classes in tables.items()}
    for name in LABEL_TABLES:
        found[f"{name}, native"] = ", ".join(entry.name for entry in native_classes(name))
    assert found == golden_value("label_tables.json", found, request)


def noise_like(name, tensor):
    """Return values in -1..1 that depend only on a name and a shape."""
    return torch.from_numpy(np.random.default_rng(zlib.crc32(name.encode())).uniform(-1, 1, tensor.shape))


@torch.no_grad()
def summarize_outputs(arch, batch):
    """Give a network fixed weights, and return the size and a random projection of each output."""
    heads, conditioning = NETWORKS[arch]
    model = build_model(ModelConfig(arch=arch, heads=heads, conditioning=conditioning), seed=0).double()
    for name, parameter in model.named_parameters():
        parameter.copy_(noise_like(name, parameter) * (2 / parameter[0].numel()) ** 0.5)
    images = batch.image1.double(), batch.image2.double()
    prediction = model.eval()(*images, 2, labels1=batch.labels1, labels2=batch.labels2)
    summary = {}
    for name in OUTPUTS:
        if (output := getattr(prediction, name)) is not None:
            summary[f"{arch} {name}"] = [
                output.norm().item(),
                (output * noise_like(name, output)).sum().item(),
            ]
    return summary


@pytest.mark.extended
def test_the_outputs_of_every_network_and_head(request, rng):
    """The conditioning is computed in float32, so the tolerance is a multiple of its rounding."""
    batch = collate([make_sample(rng, 66, 90) for _ in range(2)])
    found = {}
    for arch in NETWORKS:
        found |= summarize_outputs(arch, batch)
    golden = golden_value("network_outputs.json", found, request)
    assert found.keys() == golden.keys()
    for name, (norm, projection) in golden.items():
        assert found[name] == pytest.approx([norm, projection], abs=1e-5 * norm), name
