"""A backbone works at any size or is rejected when it is loaded, and the decoder uses its features."""

import json
from types import SimpleNamespace

import pytest
import torch
from safetensors.torch import save_file
from torch import nn
from torch.nn import functional as F

import semraft
from semraft.models import hub
from semraft.models.backbone import IMAGENET, TIMM_RESNETS, Backbone, load_backbone

IMAGES = 255 * torch.rand(2, 3, 72, 104, generator=torch.Generator().manual_seed(0))
PLAIN = {"num_hidden_layers": 3, "hidden_size": 32, "num_attention_heads": 2}


class Pyramid(nn.Module):
    """Stands in for a model of transformers, which takes seconds to import."""

    channels = (3, 3)
    config = None
    signs = (1, 1)

    def forward(self, images):
        self.seen = images
        fine, coarse = self.signs
        return SimpleNamespace(
            feature_maps=[fine * F.avg_pool2d(images, 8), coarse * F.avg_pool2d(images, 16)]
        )


def network_with(backbone):
    return semraft.raft_tiny().add_heads(["segmentation"], 0, backbone).eval()


@torch.no_grad()
def test_a_backbone_gets_normalized_images_and_each_stage_changes_the_logits():
    pyramid = Pyramid()
    model = network_with(Backbone(json.dumps({"name": "pyramid", **IMAGENET}), pyramid))
    logits = model.segment(IMAGES)
    mean, std = (torch.tensor(values).view(3, 1, 1) for values in IMAGENET.values())
    torch.testing.assert_close(pyramid.seen, (IMAGES / 255 - mean) / std)
    for signs in ((-1, 1), (1, -1)):
        pyramid.signs = signs
        assert (model.segment(IMAGES) - logits).abs().mean() > 1e-3


def test_loaded_weights_bring_their_description_and_normalization():
    described = {"name": "pyramid", **IMAGENET}
    stored = Backbone(json.dumps(described | {"image_std": [0.5] * 3}), Pyramid())
    rebuilt = Backbone(json.dumps(described), Pyramid())
    rebuilt.load_state_dict(stored.state_dict())
    torch.testing.assert_close(dict(rebuilt.named_buffers()), dict(stored.named_buffers()))


def save_family(folder, family, settings):
    with hub.imported_transformers("the test") as library:
        library.AutoBackbone.from_config(library.CONFIG_MAPPING[family](**settings)).save_pretrained(folder)
    return str(folder)


@pytest.mark.extended
@pytest.mark.parametrize("family", ["lw_detr_vit", "vitpose_backbone"])
def test_a_family_that_needs_certain_sizes_is_rejected(family, tmp_path):
    with pytest.raises(ValueError, match="any size"):
        load_backbone(save_family(tmp_path, family, PLAIN))


@pytest.mark.extended
@pytest.mark.parametrize(
    ("processor", "mean", "std"),
    [({"image_mean": 0, "image_std": 0.5}, 0, 0.5), ({**IMAGENET, "do_normalize": False}, 0, 1)],
)
def test_the_normalization_follows_the_processor(processor, mean, std, tmp_path):
    folder = save_family(tmp_path, "dinov2", PLAIN)
    (tmp_path / "preprocessor_config.json").write_text(json.dumps(processor), encoding="utf-8")
    backbone = load_backbone(folder)
    assert (backbone.mean.flatten().tolist(), backbone.std.flatten().tolist()) == ([mean] * 3, [std] * 3)


@pytest.mark.extended
def test_measured_widths_are_stored_with_the_weights(tmp_path):
    """The outputs of this family have other widths than it reports."""
    model = network_with(load_backbone(save_family(tmp_path, "uvdoc_backbone", {})))
    torch.save(model.state_dict(), tmp_path / "weights.pt")
    with torch.no_grad():
        loaded = semraft.load(tmp_path / "weights.pt", device="cpu")
        torch.testing.assert_close(loaded.segment(IMAGES), model.segment(IMAGES), atol=1e-3, rtol=0)


@pytest.mark.extended
@pytest.mark.parametrize("name", TIMM_RESNETS)
@torch.no_grad()
def test_a_resnet_of_timm_gives_its_own_features(name, tmp_path):
    """torchvision's ResNets have the layers and the weight names of timm's."""
    from benchmarks.tools.torchvision_here import torchvision

    torch.manual_seed(0)
    resnet = torchvision.models.get_model(name)
    images = IMAGES / 255
    resnet(images)  # This gives each batch norm other statistics.
    save_file(resnet.state_dict(), tmp_path / "model.safetensors", {"format": "pt"})
    (tmp_path / "config.json").write_text(json.dumps({"architecture": name}), encoding="utf-8")
    expected = nn.Sequential(*resnet.eval().children())[:-2](images)
    found = load_backbone(str(tmp_path)).network(images).feature_maps[-1]
    assert (found - expected).norm() < 1e-4 * expected.norm()
