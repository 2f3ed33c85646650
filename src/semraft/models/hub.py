"""Loading of `transformers` models from the Hugging Face Hub or from a folder, with errors of one line."""

import pickle
import re
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import torch
from safetensors import SafetensorError

from semraft.storage.paths import expand_home
from semraft.storage.shipped.hugging_face import (
    cached_file,
    describe_failure,
    find_file,
    first_sentence,
    looks_like_path,
    quiet_loggers,
)
from semraft.storage.shipped.public import TIMEOUT_S
from semraft.system.extras import install_command
from semraft.system.notices import inform

SETTINGS = "config.json"


@contextmanager
def imported_transformers(purpose: str) -> Iterator[Any]:
    """Import `transformers`, or raise a ValueError that says that `purpose` needs it."""
    if find_spec("transformers") is None:
        raise ValueError(f"{purpose} needs the extra `labels`: {install_command('labels')}")
    with _without_broken_torchvision(), _quiet_transformers() as transformers:
        yield transformers


def load_from_hub[Loaded](name: str, purpose: str, load: Callable[[Any, str], Loaded]) -> Loaded:
    """Call `load` with the library and the place of a model: its folder, the cache, or its name on the Hub.

    Raises:
        ValueError: The extra `labels` is not installed, or the model cannot be found, downloaded or read.
    """
    name = expand_home(name)
    if Path(name).is_file():
        raise ValueError(
            f"the model {name} is a file: pass the folder that holds its config.json and weights"
        )
    if looks_like_path(name) and not Path(name).is_dir():
        raise ValueError(f"cannot load the model {name}: the folder does not exist, so check the path")
    with imported_transformers(purpose) as transformers:
        try:
            if Path(name).is_dir():
                return load(transformers, name)
            # Given the name instead of the folder in the cache, the library would ask the server.
            if cached := cached_file(name, [SETTINGS]):
                with suppress(OSError):  # The download may have been interrupted.
                    return load(transformers, str(cached.parent))
            inform(f"downloading the model {name} from Hugging Face; later runs take it from the cache")
            # Ask once, because the library silently retries each file for minutes.
            find_file(name, [SETTINGS], TIMEOUT_S)
            return load(transformers, name)
        except ImportError as error:
            raise ValueError(f"the model {name} needs another package: {first_sentence(error)}") from error
        except (SafetensorError, pickle.UnpicklingError) as error:
            raise ValueError(
                f"the weights of the model {name} are corrupt: download them again ({first_sentence(error)})"
            ) from error
        except OSError as error:
            advice = (
                "the folder must hold config.json, preprocessor_config.json and the weights"
                if Path(name).is_dir()
                else f"check the name and the network, or download https://huggingface.co/{name} on "
                "another machine and pass that folder; HF_HUB_OFFLINE=1 forbids downloads"
            )
            raise ValueError(f"cannot load the model {name}: {advice} ({describe_failure(error)})") from error


def read_settings(transformers: Any, place: str) -> dict[str, Any]:
    """Read a model's config.json."""
    settings, _ = transformers.PreTrainedConfig.get_config_dict(place)
    if not settings:
        raise OSError("there is no config.json")
    return dict(settings)


def load_weights(
    model_class: Any, name: str, place: str, config: Any, keys: dict[str, str] | None, optional: str
) -> Any:
    """Build a model with its weights, renamed by `keys`. Only names that contain `optional` may be absent."""
    model, report = model_class.from_pretrained(
        place,
        config=config,
        key_mapping=keys,
        dtype=torch.float32,
        output_loading_info=True,
        ignore_mismatched_sizes=True,
    )
    # Missing weights would stay random.
    if missing := sorted(key for key in report["missing_keys"] if optional not in key):
        raise ValueError(f"the model {name} lacks {len(missing)} weights, such as {missing[0]}")
    if mismatched := sorted(key for key, *_ in report["mismatched_keys"]):
        raise ValueError(f"the config.json of the model {name} does not fit its weight {mismatched[0]}")
    return model


def timm_resnet_keys(prefix: str) -> dict[str, str]:
    """Map the weight names of timm's ResNet, which follow `prefix`, to the names in `transformers`."""
    start = re.escape(prefix) or "^"
    layers = {r"downsample\.0": "shortcut.convolution", r"downsample\.1": "shortcut.normalization"}
    for layer in range(3):
        layers[f"conv{layer + 1}"] = f"layer.{layer}.convolution"
        layers[f"bn{layer + 1}"] = f"layer.{layer}.normalization"
    return {
        rf"{start}conv1\.": f"{prefix}embedder.embedder.convolution.",
        rf"{start}bn1\.": f"{prefix}embedder.embedder.normalization.",
        **{
            rf"layer{stage + 1}\.(\d+)\.{old}\.": rf"encoder.stages.{stage}.layers.\1.{new}."
            for stage in range(4)
            for old, new in layers.items()
        },
    }


@contextmanager
def _without_broken_torchvision() -> Iterator[None]:
    """Hide torchvision if it is installed but cannot be imported.

    That is the case when it was built for another torch, for example beside torch's CPU build. transformers
    works without torchvision, but fails on a broken one.
    """
    try:
        import_module("torchvision")
    except RuntimeError, AttributeError, OSError:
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
    # Hide the progress bar for loading the weights, which would only flicker. Download bars stay visible.
    bars = transformers.logging.is_progress_bar_enabled()
    transformers.logging.disable_progress_bar()
    if bars:
        import_module("huggingface_hub.utils").enable_progress_bars()
    try:
        with quiet_loggers("transformers"):
            yield transformers
    finally:
        if bars:
            transformers.logging.enable_progress_bar()
