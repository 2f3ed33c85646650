"""Loading of `transformers` models from the Hugging Face Hub or from a folder."""

import logging
import pickle
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Literal, NamedTuple

import torch
from safetensors import SafetensorError

from semraft.extras import install_command
from semraft.kernels.conv2d import Convolution, in_fast_format
from semraft.notices import inform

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

_TIMM_RESNET_KEYS = {
    r"\.model\.conv1\.": ".model.embedder.embedder.convolution.",
    r"\.model\.bn1\.": ".model.embedder.embedder.normalization.",
    **{
        rf"\.layer{stage + 1}\.(\d+)\.{old}\.": rf".encoder.stages.{stage}.layers.\1.{new}."
        for stage in range(4)
        for old, new in (
            *((f"conv{layer + 1}", f"layer.{layer}.convolution") for layer in range(3)),
            *((f"bn{layer + 1}", f"layer.{layer}.normalization") for layer in range(3)),
            (r"downsample\.0", "shortcut.convolution"),
            (r"downsample\.1", "shortcut.normalization"),
        )
    },
}
"""Maps the weight names of timm's ResNet to the names that `transformers` uses."""


class Pretrained(NamedTuple):
    """A model in evaluation mode with its image processor."""

    model: Any
    processor: Any
    task: Task


def load_pretrained(name: str, device: torch.device) -> Pretrained:
    """Load a model by its name on the Hugging Face Hub or from a folder.

    A model that is in the cache is loaded without the network. Code that comes with a model is never run.

    Raises:
        ValueError: The extra `labels` is not installed, the model cannot be found or downloaded, or it
            neither detects nor segments.
    """
    if find_spec("transformers") is None or find_spec("PIL") is None:
        raise ValueError(f"labeling images needs the extra `labels`: {install_command('labels')}")
    if Path(name).is_file():
        raise ValueError(
            f"the model {name} is a file: pass the folder that holds its config.json and weights"
        )
    with _without_broken_torchvision(), _quiet_transformers() as transformers:
        try:
            if Path(name).is_dir():
                return _load(transformers, name, name, device)
            if cached := _cached_folder(name):
                with suppress(OSError):  # The download may have been interrupted.
                    return _load(transformers, name, cached, device)
            _announce_download(name)
            return _load(transformers, name, name, device)
        except ImportError as error:
            raise ValueError(f"the model {name} needs another package: {_first_sentence(error)}") from error
        except (SafetensorError, pickle.UnpicklingError) as error:
            raise ValueError(
                f"the weights of the model {name} are corrupt: download them again ({_first_sentence(error)})"
            ) from error
        except OSError as error:
            advice = (
                "the folder must hold config.json, preprocessor_config.json and the weights"
                if Path(name).is_dir()
                else f"check the name and the network, or download https://huggingface.co/{name} on "
                "another machine and pass that folder; HF_HUB_OFFLINE=1 forbids downloads"
            )
            raise ValueError(f"cannot load the model {name}: {advice} ({_first_sentence(error)})") from error


def _cached_folder(name: str) -> str | None:
    """Return the folder of a model in the Hub's cache. Given the name, the library would ask the server."""
    with suppress(ValueError):  # The name is not valid.
        file = import_module("huggingface_hub").try_to_load_from_cache(name, "config.json")
        return str(Path(file).parent) if isinstance(file, str) else None
    return None


def _announce_download(name: str) -> None:
    """Ask the Hub for the model once, because the library silently retries each file for minutes."""
    hub = import_module("huggingface_hub")
    try:
        address = hub.hf_hub_url(name, "config.json")
        inform(f"downloading the model {name} from Hugging Face; later runs take it from the cache")
        hub.get_hf_file_metadata(address, timeout=hub.constants.HF_HUB_ETAG_TIMEOUT)
    except Exception as error:  # The client's errors share no base class.
        raise OSError(str(error) or type(error).__name__) from error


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


def _load(transformers: Any, name: str, place: str, device: torch.device) -> Pretrained:
    settings, _ = transformers.PreTrainedConfig.get_config_dict(place)
    if not settings:
        raise OSError("there is no config.json")
    task, model_class = _choose_class(transformers, name, settings)
    config = transformers.AutoConfig.from_pretrained(place, trust_remote_code=False)
    keys = None
    is_detr = config.model_type == "detr" and not getattr(config, "dilation", False)
    if is_detr and getattr(config.backbone_config, "backbone", "") == "resnet50":
        # DETR is published with timm's ResNet. The ResNet in transformers is equivalent, and avoids the
        # dependencies on timm and torchvision.
        config.backbone_config = transformers.ResNetConfig(out_indices=[1, 2, 3, 4])
        keys = _TIMM_RESNET_KEYS
    model, report = model_class.from_pretrained(
        place,
        config=config,
        key_mapping=keys,
        dtype=torch.float32,
        output_loading_info=True,
        ignore_mismatched_sizes=True,
    )
    # Missing weights would stay random. Published Swin backbones lack a last norm, whose result is not used.
    if missing := sorted(key for key in report["missing_keys"] if ".swin.layernorm." not in key):
        raise ValueError(f"the model {name} lacks {len(missing)} weights, such as {missing[0]}")
    if mismatched := sorted(key for key, *_ in report["mismatched_keys"]):
        raise ValueError(f"the config.json of the model {name} does not fit its weight {mismatched[0]}")
    processor = None
    if not config.model_type.startswith("sam2"):  # The processor of SAM 2 would need torchvision.
        processor = transformers.AutoImageProcessor.from_pretrained(place, trust_remote_code=False)
    if task in _POST_PROCESSING and not hasattr(processor, _POST_PROCESSING[task]):
        raise ValueError(f"the model {name} is not supported: its processor has no {_POST_PROCESSING[task]}")
    if keys:
        _fold_norms(model)
    return Pretrained(model.to(device).eval(), processor, task)


@torch.no_grad()
def _fold_norms(model: torch.nn.Module) -> None:
    """Merge each frozen norm of DETR's ResNet into its convolution, and use semraft's faster convolutions."""
    layer: Any
    for layer in model.modules():
        if isinstance(layer, torch.nn.ReLU):
            layer.inplace = True
    for layer in [one for one in model.modules() if hasattr(one, "convolution")]:
        old, norm = layer.convolution, layer.normalization
        with torch.device("meta"):
            new = Convolution(old.in_channels, old.out_channels, old.kernel_size, old.stride[0])
        statistics = norm.running_mean, norm.running_var, 1e-5, norm.weight, norm.bias
        new.weight, new.bias = torch.nn.utils.fuse_conv_bn_weights(old.weight, None, *statistics)
        layer.convolution, layer.normalization = new, torch.nn.Identity()
        if old.in_channels == 3:
            layer.register_forward_pre_hook(lambda _, inputs: in_fast_format(inputs[0]))


def _first_sentence(error: Exception) -> str:
    return " ".join(str(error).split()).split(". ")[0].removesuffix(".")


@contextmanager
def _without_broken_torchvision() -> Iterator[None]:
    """Hide torchvision if it is installed but cannot be imported.

    That is the case when it was built for another torch, for example beside torch's CPU build. transformers
    works without torchvision, but fails on a broken one.
    """
    try:
        import_module("torchvision")
    except (RuntimeError, AttributeError, OSError):
        modules: dict[str, Any] = sys.modules
        modules["torchvision"] = None
    except ImportError:
        pass
    try:
        yield
    finally:
        if sys.modules.get("torchvision") is None:
            sys.modules.pop("torchvision", None)


@contextmanager
def _quiet_transformers() -> Iterator[Any]:
    """Import transformers and silence its loading reports and retries. Errors are reported in one line."""
    transformers = import_module("transformers")
    levels = {logger: logger.level for logger in map(logging.getLogger, ("transformers", "huggingface_hub"))}
    for logger in levels:
        logger.setLevel(logging.ERROR)
    # Hide the progress bar for loading the weights, which would only flicker. Download bars stay visible.
    bars = transformers.logging.is_progress_bar_enabled()
    transformers.logging.disable_progress_bar()
    if bars:
        import_module("huggingface_hub.utils").enable_progress_bars()
    try:
        yield transformers
    finally:
        if bars:
            transformers.logging.enable_progress_bar()
        for logger, level in levels.items():
            logger.setLevel(level)
