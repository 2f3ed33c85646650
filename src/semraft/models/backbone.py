"""A frozen, pretrained image backbone from `transformers`, as an additional input of the decoder.

A backbone stores its description among its tensors, so a checkpoint rebuilds it without a network connection.
"""

import json
from contextlib import suppress
from functools import partial
from typing import Any

import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.models import hub

PURPOSE = "a decoder with a backbone"
NUM_STAGES = 3
"""Number of feature maps that the decoder reads."""
PATCH_PX = 16
"""Images are resized so that a patch of a vision transformer covers this many of their pixels."""
TRIAL_SIZES = ((64, 64), (72, 104))
"""The image sizes that a new backbone must accept. The second has an odd number of patches on each side."""
IMAGENET = {"image_mean": [0.485, 0.456, 0.406], "image_std": [0.229, 0.224, 0.225]}
"""The normalization of a model that has no preprocessor_config.json."""
_BASIC_BLOCKS = {"layer_type": "basic", "hidden_sizes": [64, 128, 256, 512]}
TIMM_RESNETS: dict[str, dict[str, Any]] = {
    "resnet18": {**_BASIC_BLOCKS, "depths": [2, 2, 2, 2]},
    "resnet34": _BASIC_BLOCKS,
    "resnet50": {},
}
"""The settings with which the ResNet of `transformers` equals timm's, so that timm is not needed."""


class Backbone(nn.Module):
    """Computes feature maps of images in -1..1. It is never trained, and stays in evaluation mode.

    Args:
        description: JSON text with the model's `name`, its `config`, `image_mean` and `image_std`, and
            optionally the `channels` of its outputs.
        network: The pretrained model. By default it is built from the description, with random weights.

    Raises:
        ValueError: The description is invalid, or `transformers` is not installed.
    """

    mean: Tensor
    std: Tensor
    description: Tensor

    def __init__(self, description: str, network: Any = None) -> None:
        super().__init__()
        try:
            described = json.loads(description)
            self.name: str = described["name"]
            self.network = _build(described["config"]) if network is None else network
            for name in ("mean", "std"):
                values = torch.tensor(described[f"image_{name}"], dtype=torch.float32).view(3, 1, 1)
                self.register_buffer(name, values, persistent=False)
        except (json.JSONDecodeError, KeyError, TypeError) as error:
            raise ValueError(f"the description of the decoder's backbone is corrupt: {error}") from error
        self.register_buffer("description", torch.tensor(list(description.encode()), dtype=torch.uint8))
        self.channels: list[int] = list(described.get("channels") or self.network.channels)
        self.patch_px = _patch_size(self.network.config)
        self.requires_grad_(False).eval()

    def _load_from_state_dict(self, state_dict: dict[str, Any], prefix: str, *arguments: Any) -> None:
        """Adopt the stored description with its normalization.

        A resumed run describes its backbone again, and another version of `transformers` gives another text.
        """
        stored = state_dict.get(f"{prefix}description")
        if stored is not None and not stored.is_meta:
            described = json.loads(bytes(stored.flatten().byte().tolist()))
            self.mean = self.mean.new_tensor(described["image_mean"]).view(3, 1, 1)
            self.std = self.std.new_tensor(described["image_std"]).view(3, 1, 1)
            self.description = self.description.new_empty(stored.shape)
        super()._load_from_state_dict(state_dict, prefix, *arguments)

    def train(self, mode: bool = True) -> "Backbone":
        return super().train(False)

    def forward(self, images: Float[Tensor, "B 3 H W"]) -> list[Float[Tensor, "B _ _ _"]]:
        if self.patch_px:
            size = [-(-side // PATCH_PX) * self.patch_px for side in images.shape[-2:]]
            images = F.interpolate(images, size, mode="bilinear")
        return list(self.network(((images + 1) / 2 - self.mean) / self.std).feature_maps)


def load_backbone(name: str) -> Backbone:
    """Load a pretrained backbone by its name on Hugging Face, or from a folder.

    Raises:
        ValueError: The model cannot be loaded, `transformers` does not offer it as a backbone, or it accepts
            only some image sizes.
    """
    return hub.load_from_hub(name, PURPOSE, partial(_load, name))


def _load(name: str, transformers: Any, place: str) -> Backbone:
    settings = hub.read_settings(transformers, place)
    keys = None
    if settings.get("architecture") in TIMM_RESNETS:
        settings = {"model_type": "resnet", **TIMM_RESNETS[settings["architecture"]]}
        keys = hub.timm_resnet_keys("")
    config, model_class = _configure(transformers, name, settings)
    last = len(config.stage_names) - 1
    # The last layers of a plain transformer are alike, whereas each stage of a pyramid has another scale.
    spacing = max(1, last // NUM_STAGES) if _patch_size(config) else 1
    config.out_indices = sorted(range(last, 0, -spacing)[:NUM_STAGES])
    # The library adds untrained norms to the outputs of some backbones. They start as plain normalizations.
    network = hub.load_weights(model_class, name, place, config, keys, optional="hidden_states_norms.")
    processor: dict[str, Any] = {}
    with suppress(OSError):
        processor, _ = transformers.ImageProcessingMixin.get_image_processor_dict(place)
    stored = {key: value for key, value in config.to_dict().items() if key not in ("id2label", "label2id")}
    described = {"name": name, "config": stored, **_normalization_of(processor)}
    channels = _measure_channels(Backbone(json.dumps(described), network))
    return Backbone(json.dumps({**described, "channels": channels}), network)


def _normalization_of(processor: dict[str, Any]) -> dict[str, list[float]]:
    """Return the mean and the standard deviation of each color. A processor may give one for all three."""
    if processor.get("do_normalize") is False:
        return {"image_mean": [0.0] * 3, "image_std": [1.0] * 3}
    normalization = {}
    for key, default in IMAGENET.items():
        stated = processor.get(key)
        normalization[key] = [float(stated)] * 3 if isinstance(stated, int | float) else stated or default
    return normalization


@torch.no_grad()
def _measure_channels(backbone: Backbone) -> list[int]:
    """Run a backbone at TRIAL_SIZES and return the widths of its outputs, which some families misreport."""
    for height, width in TRIAL_SIZES:
        try:
            shapes = [stage.shape for stage in backbone(torch.zeros(1, 3, height, width))]
            channels = [count for _, count, _, _ in shapes]
        except Exception as error:  # Each family fails in its own way.
            raise ValueError(
                f"the backbone {backbone.name} gives no feature maps for {width}x{height} pixels: "
                "use one that accepts any size, such as facebook/dinov2-small or microsoft/resnet-18"
            ) from error
    return channels


def _build(settings: dict[str, Any]) -> Any:
    with hub.imported_transformers(PURPOSE) as transformers:
        config, model_class = _configure(transformers, "of the weights", settings)
        return model_class(config)


def _configure(transformers: Any, name: str, settings: dict[str, Any]) -> tuple[Any, Any]:
    """Return the configuration and the class of a backbone."""
    family = settings.get("model_type", "")
    is_known = family in transformers.CONFIG_MAPPING and not family.startswith("timm")
    if not is_known or transformers.CONFIG_MAPPING[family] not in transformers.MODEL_FOR_BACKBONE_MAPPING:
        raise ValueError(
            f"the backbone {name} is of the family {family or 'unknown'!r}, which is not supported: use one "
            "that AutoBackbone of transformers loads, such as facebook/dinov2-small or microsoft/resnet-18"
        )
    # These entries can name a kernel to download, and loading weights must never run code that they name.
    plain = {key: value for key, value in settings.items() if "implementation" not in key}
    config = transformers.CONFIG_MAPPING[family].from_dict(plain)
    return config, transformers.MODEL_FOR_BACKBONE_MAPPING[type(config)]


def _patch_size(config: Any) -> int:
    """Return the side of a plain vision transformer's patches in pixels, or 0 for a pyramid of stages."""
    size: Any = 0 if hasattr(config, "depths") else getattr(config, "patch_size", 0)
    return int(size[0] if isinstance(size, list | tuple) else size)
