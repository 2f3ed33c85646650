"""Loading of `transformers` models from the Hugging Face Hub or from a folder."""

import logging
import pickle
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Literal, NamedTuple

import torch
from safetensors import SafetensorError

Task = Literal["detection", "semantic", "panoptic", "masks"]
TASKS: dict[str, Task] = {
    "ForObjectDetection": "detection",
    "ForSemanticSegmentation": "semantic",
    "ForUniversalSegmentation": "panoptic",
    "ForInstanceSegmentation": "panoptic",
    "ForSegmentation": "panoptic",
    "SamModel": "masks",
}
"""Maps the suffix of a model's class name to the kind of output that the model predicts."""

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

    Code that comes with a model is never run.

    Raises:
        ValueError: The extra `labels` is not installed, the model cannot be found or downloaded, or it
            neither detects nor segments.
    """
    if find_spec("transformers") is None or find_spec("PIL") is None:
        raise ValueError(
            "labeling images needs the extra `labels`: install it with `pip install '.[labels]'` in "
            "semraft's source folder, or with `pip install transformers pillow`"
        )
    if Path(name).is_file():
        raise ValueError(
            f"the model {name} is a file: pass the folder that holds its config.json and weights"
        )
    with _without_broken_torchvision(), _quiet_transformers() as transformers:
        try:
            return _load(transformers, name, device)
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
                "another machine and pass that folder"
            )
            raise ValueError(f"cannot load the model {name}: {advice} ({_first_sentence(error)})") from error


def _load(transformers: Any, name: str, device: torch.device) -> Pretrained:
    settings, _ = transformers.PreTrainedConfig.get_config_dict(name)
    if not settings:
        raise OSError("there is no config.json")
    class_name = (settings.get("architectures") or ["model without a class name"])[0]
    task = next((task for ending, task in TASKS.items() if class_name.endswith(ending)), None)
    if task is None or not hasattr(transformers, class_name):
        raise ValueError(
            f"{name} is a {class_name}: expected a model of the transformers library for object detection, "
            "semantic segmentation or panoptic segmentation"
        )
    config = transformers.AutoConfig.from_pretrained(name, trust_remote_code=False)
    keys = None
    is_detr = config.model_type == "detr" and not config.dilation
    if is_detr and getattr(config.backbone_config, "backbone", "") == "resnet50":
        # DETR is published with timm's ResNet. The ResNet in transformers is equivalent, and avoids the
        # dependencies on timm and torchvision.
        config.backbone_config = transformers.ResNetConfig(out_indices=[1, 2, 3, 4])
        keys = _TIMM_RESNET_KEYS
    model, report = getattr(transformers, class_name).from_pretrained(
        name,
        config=config,
        key_mapping=keys,
        dtype=torch.float32,
        output_loading_info=True,
        ignore_mismatched_sizes=True,
    )
    if missing := sorted(report["missing_keys"]):  # Missing weights would stay random.
        raise ValueError(f"the model {name} lacks {len(missing)} weights, such as {missing[0]}")
    if mismatched := sorted(key for key, *_ in report["mismatched_keys"]):
        raise ValueError(f"the config.json of the model {name} does not fit its weight {mismatched[0]}")
    processor = transformers.AutoImageProcessor.from_pretrained(name, trust_remote_code=False)
    return Pretrained(model.to(device).eval(), processor, task)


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
