"""Loading of detectors and segmenters from the Hugging Face Hub or from a folder."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, Literal, NamedTuple

import torch

from semraft.models import hub
from semraft.ops.kernels.backends import cpu_by_default, device_turn, isolated_inference
from semraft.ops.kernels.conv2d import Convolution, in_fast_format

Task = Literal["detection", "semantic", "panoptic", "masks"]
TASKS: dict[str, Task] = {
    "ForObjectDetection": "detection",
    "ForSemanticSegmentation": "semantic",
}
"""The kinds of models that the library's `AutoModelFor...` classes load, whatever their family."""
FAMILIES: dict[str, tuple[Task, str]] = {
    "detr": ("panoptic", "DetrForSegmentation"),
    "maskformer": ("panoptic", "MaskFormerForInstanceSegmentation"),
    "mask2former": ("panoptic", "Mask2FormerForUniversalSegmentation"),
    "sam": ("masks", "SamModel"),
    "sam2": ("masks", "Sam2Model"),
    "sam2_video": ("masks", "Sam2Model"),
}
"""The kind and class of the other supported models, by `model_type`. Each family has its own interface."""
_POST_PROCESSING = {
    "detection": "post_process_object_detection",
    "semantic": "post_process_semantic_segmentation",
    "panoptic": "post_process_panoptic_segmentation",
}


class Pretrained(NamedTuple):
    """A model in evaluation mode with its image processor."""

    model: Any
    processor: Any
    task: Task

    @contextmanager
    def running(self) -> Iterator[None]:
        """Let this thread run the model and read its outputs, in turn with the flow network."""
        with device_turn(self.model.device), isolated_inference(self.model.device):
            yield


@cpu_by_default()
def load_pretrained(name: str, device: torch.device) -> Pretrained:
    """Load a model by its name on the Hugging Face Hub or from a folder.

    A model that is in the cache is loaded without the network. Code that comes with a model is never run.

    Raises:
        ValueError: The extra `labels` is not installed, the model cannot be found or downloaded, or it
            neither detects nor segments.
    """
    return hub.load_from_hub(name, "labeling images", partial(_load, name, device))


def _choose_class(transformers: Any, name: str, settings: dict[str, Any]) -> tuple[Task, Any]:
    """Return the kind of a model and its class. Published files misspell the class, so the family decides."""
    family, stated = settings.get("model_type", ""), (settings.get("architectures") or [""])[0]
    task, class_name = FAMILIES.get(family, (None, ""))
    for ending, kind in TASKS.items():
        if stated.endswith(ending) and family in transformers.CONFIG_MAPPING:
            loader = getattr(transformers, f"AutoModel{ending}")
            if transformers.CONFIG_MAPPING[family] in loader._model_mapping:
                return kind, loader
    if task is None:
        raise ValueError(
            f"the model {name} is a {stated or family or 'model of no known family'}, which is not "
            "supported: use a detector (DETR, RT-DETR, D-FINE, YOLOS), a segmenter (Mask2Former, MaskFormer, "
            "SegFormer), or as the mask model SAM or SAM 2"
        )
    return task, getattr(transformers, class_name)


def _load(name: str, device: torch.device, transformers: Any, place: str) -> Pretrained:
    settings = hub.read_settings(transformers, place)
    task, model_class = _choose_class(transformers, name, settings)
    config = transformers.AutoConfig.from_pretrained(place, trust_remote_code=False)
    keys = None
    is_detr = config.model_type == "detr" and not getattr(config, "dilation", False)
    if is_detr and getattr(config.backbone_config, "backbone", "") == "resnet50":
        # DETR is published with timm's ResNet. The ResNet in transformers is equivalent, and avoids the
        # dependencies on timm and torchvision.
        config.backbone_config = transformers.ResNetConfig(out_indices=[1, 2, 3, 4])
        keys = hub.timm_resnet_keys(".model.")
    # Published Swin backbones lack a last norm, whose result is not used.
    model = hub.load_weights(model_class, name, place, config, keys, optional=".swin.layernorm.")
    processor = None
    if not config.model_type.startswith("sam2"):  # The processor of SAM 2 would need torchvision.
        processor = transformers.AutoImageProcessor.from_pretrained(place, trust_remote_code=False)
    if task in _POST_PROCESSING and not hasattr(processor, _POST_PROCESSING[task]):
        raise ValueError(f"the model {name} is not supported: its processor has no {_POST_PROCESSING[task]}")
    if keys:
        _fold_norms(model)
    with device_turn(device):
        return Pretrained(model.to(device).eval(), processor, task)


@torch.no_grad()
def _fold_norms(model: torch.nn.Module) -> None:
    """Merge each frozen norm of DETR's ResNet into its convolution, and use semraft's faster convolutions."""
    layer: Any
    for layer in model.modules():
        if isinstance(layer, torch.nn.ReLU):
            layer.inplace = True
    for layer in [module for module in model.modules() if hasattr(module, "convolution")]:
        old, norm = layer.convolution, layer.normalization
        with torch.device("meta"):
            new = Convolution(old.in_channels, old.out_channels, old.kernel_size, old.stride[0])
        statistics = norm.running_mean, norm.running_var, 1e-5, norm.weight, norm.bias
        new.weight, new.bias = torch.nn.utils.fuse_conv_bn_weights(old.weight, None, *statistics)
        layer.convolution, layer.normalization = new, torch.nn.Identity()
        if old.in_channels == 3:
            layer.register_forward_pre_hook(lambda _, inputs: in_fast_format(inputs[0]))
