"""The networks of the library ptlflow, as the architectures `ptlflow:NAME`.

All of them share the interface of ptlflow's `BaseModel`. A network takes a dict whose `images` have the shape
(B, 2, 3, H, W), with BGR values in 0..1. It normalizes them, and pads or resizes them by itself. It returns a
dict whose `flows` have the shape (B, 1, 2, H, W), in pixels.
"""

import copy
import difflib
import importlib.metadata
import inspect
import io
import json
import logging
import sys
import warnings
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, redirect_stdout, suppress
from functools import cache, partial
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.config.architectures import PTLFLOW, Architecture
from semraft.models.custom import HEAD_MARK, CustomNetwork, ModuleFacts
from semraft.models.encoder import STRIDE
from semraft.models.heads import read_text, store_text
from semraft.models.named_layers import Recorder
from semraft.models.network import evaluation_mode
from semraft.storage.user_code import PluginError, locate, report_errors

MIN_VERSION = (0, 4, 2)
INSTALL_ADVICE = "install it as the section 'Networks of ptlflow' of docs/extend.md shows"
SMALL_SIDES_PX = (128, 256)
"""The sides to which small frames are padded if the coarsest level of a network has no room for them."""
STORED_SETTINGS = ("train_size", "train_avg_length", "extra_params")
"""What ptlflow reads from a checkpoint besides the weights. The first makes FlowFormer predict in tiles."""
EXTRA_PARAMS = f"{HEAD_MARK}extra_params"
"""The entry of a state dict with the `extra_params`, such as the mean color that VCN's weights expect."""

_min_sides: dict[tuple[str, int, int], int] = {}


class PtlflowNetwork(CustomNetwork):
    """A network of ptlflow. Its attribute `module` is ptlflow's own module, with the same state dict.

    `num_updates` sets the module's `iters`. A module without such a number runs its own fixed schedule.
    """

    def __init__(self, module: nn.Module, arch: str) -> None:
        super().__init__(module, arch)
        iterations = getattr(module, "iters", None)
        self.own_updates = iterations if isinstance(iterations, int) else 1
        self.validation_updates = self.architecture.validation_updates
        self.has_validation_updates = self.validation_updates == self.own_updates
        # With RAFT's stride, semraft's padding is ptlflow's, and it also knows RAFT's protocol for KITTI.
        self.pads_itself = bool(module.output_stride != STRIDE)
        self._usual_settings = {name: getattr(module, name) for name in STORED_SETTINGS}

    @property
    def architecture(self) -> Architecture:
        usual = Architecture(title=self.arch)
        return Architecture(
            title=self.arch,
            num_updates=min(usual.num_updates, self.own_updates),
            validation_updates=min(usual.validation_updates, self.own_updates),
        )

    def apply_settings(self, stored: Mapping[str, Any]) -> None:
        """Apply the `hyper_parameters` of one of ptlflow's checkpoints, and reset those that it lacks."""
        for name in STORED_SETTINGS:
            value = stored.get(name) or self._usual_settings[name]
            if value != getattr(self.module, name):  # A new `train_size` replaces MatchFlow's encoder.
                setattr(self.module, name, value)

    def state_dict(self, *arguments: Any, **options: Any) -> Any:
        state = super().state_dict(*arguments, **options)
        if self.module.extra_params:
            text = json.dumps(self.module.extra_params, default=lambda array: array.tolist())
            state[options.get("prefix", "") + EXTRA_PARAMS] = store_text(text)
        return state

    def load_state_dict(
        self, state_dict: Mapping[str, Any], strict: bool = True, assign: bool = False
    ) -> Any:
        if text := read_text(state_dict, EXTRA_PARAMS):
            self.module.extra_params = json.loads(text)
        tensors = {name: value for name, value in state_dict.items() if name != EXTRA_PARAMS}
        return super().load_state_dict(tensors, strict, assign)

    def _try_module(self, inner: nn.Module) -> ModuleFacts:
        """ptlflow's interface has neither features nor classes, so the module need not run."""
        return ModuleFacts(has_iterations=isinstance(getattr(inner, "iters", None), int))

    def _call_module(
        self, image1: Tensor, image2: Tensor, num_updates: int, recorder: Recorder
    ) -> list[Tensor]:
        images = torch.stack([image1, image2], dim=1).flip(2).contiguous() / 255  # ptlflow calls `view`.
        try:
            return self._predict_flows(images, num_updates, self._min_side(images), recorder)
        except RuntimeError as error:
            if "shape" not in str(error) and "size" not in str(error):
                raise
            height, width = images.shape[-2:]
            raise ValueError(
                f"it needs more than two frames, or other frames than {height} x {width} px: use another "
                f"network or another size ({error})"
            ) from error

    def _min_side(self, images: Tensor) -> int:
        """Return the side to which frames of this size must be padded, or 0. A trial finds it once."""
        height, width = images.shape[-2:]
        sides = [side for side in SMALL_SIDES_PX if side > min(height, width)]
        if sides and (self.arch, height, width) not in _min_sides:
            # A level of one cell gives NaN, on which a deformable convolution crashes the process.
            stride: Any = self.module.output_stride or STRIDE
            candidates = [0, *sides] if min(height, width) > stride else sides
            working = (side for side in candidates if self._accepts(images, side))
            if (side := next(working, None)) is not None:
                _min_sides[self.arch, height, width] = side
        return _min_sides.get((self.arch, height, width), 0)

    @torch.no_grad()
    def _accepts(self, images: Tensor, min_side: int) -> bool:
        """Return whether noise in the shape of a pair gets a finite flow."""
        noise = torch.rand(images[:1].shape, generator=torch.Generator().manual_seed(0)).to(images)
        # Each network fails in its own way.
        with suppress(Exception), evaluation_mode(self), torch.random.fork_rng(devices=[]):
            return bool(
                self._predict_flows(noise, 1, min_side, Recorder({}, noise[:, 0]))[-1].isfinite().all()
            )
        return False

    def _predict_flows(
        self, images: Tensor, num_updates: int, min_side: int, recorder: Recorder
    ) -> list[Tensor]:
        """Call the module, and return the flow of each iteration in training, or else only the last."""
        height, width = images.shape[-2:]
        if min_side:
            padding = 0, max(0, min_side - width), 0, max(0, min_side - height), 0, 0
            images = F.pad(images, padding, mode="replicate")
            recorder.add_padding(padding[:4])
        # A network with a memory would otherwise carry one pair into the next.
        inputs: dict[str, Any] = {"images": images, "meta": {"is_seq_start": True}}
        if self.module.training:  # Some networks prepare their own loss, which is not used.
            inputs["flows"] = torch.zeros_like(images[:, :1, :2])
        # The standard output may hold a command's result.
        with recorder.recording(), redirect_stdout(sys.stderr):
            outputs = self._configure_call(num_updates, recorder)(inputs)
        final = outputs["flows"][:, 0]
        # The levels of a pyramid have other units in each network, and learn through the final flow.
        flows = outputs.get("flow_preds", [])
        if not all(isinstance(flow, Tensor) and flow.shape == final.shape for flow in flows):
            flows = []
        return [flow[..., :height, :width] for flow in (*flows[:-1], final)]

    def _configure_call(self, num_updates: int, recorder: Recorder) -> Any:
        """Return a view of the module for one call, because its attributes are part of a job's identity."""
        original: Any = self.module
        view = copy.copy(original)
        if self.has_iterations:
            view.iters = num_updates

        def preprocess_images(*arguments: Any, **options: Any) -> Any:
            del view.preprocess_images  # A second call would repeat the same padding.
            images, resizer = original.preprocess_images(*arguments, **options)
            recorder.add_padding(getattr(resizer, "_pad", (0, 0, 0, 0)))  # A resized image has none.
            return images, resizer

        view.preprocess_images = preprocess_images
        return view


@cache
def ptlflow_builder(arch: str) -> Callable[[], PtlflowNetwork]:
    """Return the function that builds the architecture `ptlflow:NAME` with random weights.

    Raises:
        PluginError: ptlflow is missing or too old, or has no such network.
    """
    ptlflow = _import_ptlflow()
    name = arch.removeprefix(PTLFLOW)
    try:
        return partial(_build, ptlflow.get_model_reference(name), arch)  # It also knows the unlisted presets.
    except ValueError:
        names = ptlflow.get_model_names()
        similar = difflib.get_close_matches(name.lower().replace("-", "_"), names)
        raise PluginError(
            f"ptlflow has no network {name!r}: choose from {', '.join(similar or names)}"
        ) from None


def _build(kind: type[nn.Module], arch: str) -> PtlflowNetwork:
    # ptlflow's own `get_model` needs an older jsonargparse, which also turns each `Sequence` into a list.
    sequences = {
        name: list(parameter.default)
        for base in reversed(kind.__mro__)
        for name, parameter in inspect.signature(base.__init__).parameters.items()  # type: ignore[misc]
        if isinstance(parameter.default, tuple) and "Sequence" in str(parameter.annotation)
    }
    with report_errors(locate(kind.__init__), f"building network {arch!r}"), _quietly():
        module = kind(**sequences)
    module.is_pretrained = False  # type: ignore[assignment]
    return PtlflowNetwork(module, arch)


def _import_ptlflow() -> Any:
    """Import ptlflow. It is not a dependency, because its requirements would hold back semraft's."""
    needed = f"{PTLFLOW}NAME needs ptlflow {'.'.join(map(str, MIN_VERSION))} or later"
    try:
        version = importlib.metadata.version("ptlflow")
    except importlib.metadata.PackageNotFoundError:
        raise PluginError(f"{needed}, which is not installed: {INSTALL_ADVICE}") from None
    if tuple(int(part) for part in version.split(".") if part.isdecimal()) < MIN_VERSION:
        raise PluginError(f"{needed}, but {version} is installed: {INSTALL_ADVICE}")
    try:
        importlib.import_module("loguru").logger.disable("ptlflow")  # Its advice names ptlflow's options.
        with _quietly():
            return importlib.import_module("ptlflow")
    except Exception as error:  # A library of another version may fail in any way.
        reason = " ".join(str(error).split())
        raise PluginError(f"ptlflow cannot be imported ({reason}): {INSTALL_ADVICE}") from error


@contextmanager
def _quietly() -> Iterator[None]:
    """Hide what the networks print about their settings and about optional accelerators."""
    level = logging.root.manager.disable
    logging.disable(logging.WARNING)
    try:
        with redirect_stdout(io.StringIO()), warnings.catch_warnings(action="ignore"):
            yield
    finally:
        logging.disable(level)
