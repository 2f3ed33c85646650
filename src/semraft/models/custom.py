"""An adapter that lets semraft train and evaluate any flow network."""

import inspect
import math
from collections.abc import Callable, Mapping
from dataclasses import fields, replace
from typing import Any, Literal, cast

import torch
from jaxtyping import Float, Int64
from torch import Tensor, nn
from torch.nn import functional as F
from torch.nn.parallel import DistributedDataParallel
from torch.optim.swa_utils import AveragedModel

from semraft.models.correlation import in_full_precision
from semraft.models.encoder import STRIDE
from semraft.models.inputs import check_call, check_range, size_multiple_of
from semraft.models.network import FlowNetwork
from semraft.models.state_dicts import PREFIXES, plain_name, unwrap_state_dict
from semraft.models.with_heads import NetworkWithHeads
from semraft.ops.mixture import expected_error
from semraft.sample import Prediction, required
from semraft.storage.user_code import CodeLocation, PluginError, PluginRecord, locate, report_errors
from semraft.system.notices import option

CUSTOM_ARCHITECTURES: dict[str, Callable[[], FlowNetwork]] = {}
"""The architectures of the active plugins (`semraft.plugins.use_plugins`), by name."""
HEAD_PREFIX = "semraft_occlusion_head."
"""The prefix of the added head in a state dict. The module may have an `occlusion_head` of its own."""


class CustomNetwork(NetworkWithHeads):
    """Wraps a module whose `forward(image1, image2, num_updates)` returns a list of flows or a `Prediction`.

    The images are float tensors of shape (B, 3, H, W) with RGB values in 0..255. H and W are multiples of 8,
    and of the module's attribute `size_multiple` if it has one. Each flow has shape (B, 2, H, W) and is in
    pixels. The number of flows need not equal `num_updates`.

    The state dict has the keys of the module without wrappers such as torch.compile, so that the weights of
    a checkpoint load into the module without semraft. Only the tensors of an added occlusion head, which
    begin with `HEAD_PREFIX`, are not the module's.

    Args:
        module: The network. It is available as the attribute `module`.
        arch: Name of the architecture in checkpoints and messages. Default: the name of the module's class.
        plugin: The record of the plugin that defines the architecture.
    """

    def __init__(self, module: nn.Module, arch: str = "", plugin: PluginRecord | None = None) -> None:
        inner = unwrap_module(module)
        super().__init__(arch or type(inner).__name__)
        self.module = module
        self.training = module.training
        self.validation_updates = _default_updates(inner) or self.validation_updates
        self.has_validation_updates = bool(_default_updates(inner))
        self.plugin = plugin
        if size_multiple_of(inner) > STRIDE:  # A further attribute would change the key of every job.
            self.size_multiple = size_multiple_of(inner)
        if getattr(inner, "predicts_mixtures", False):
            self.predicts_mixtures = True
        self._plugin_file = plugin["name"] if plugin else ""
        self.location = locate(inner.forward, CodeLocation(self._plugin_file or self.arch))
        # torchvision's RAFT has the same signature, but gives wrong flow without an error for 0..255.
        is_scripted = isinstance(inner, torch.jit.ScriptModule)
        home = inner._c.qualified_name if is_scripted else getattr(inner.forward, "__module__", "")  # type: ignore[union-attr]
        self._normalizes = "torchvision.models.optical_flow.raft" in str(home)

    def forward(
        self,
        image1: Float[Tensor, "B 3 H W"],
        image2: Float[Tensor, "B 3 H W"],
        num_updates: int = 12,
        flow_init: Float[Tensor, "B 2 h w"] | None = None,
        labels1: Int64[Tensor, "B H W"] | None = None,
        labels2: Int64[Tensor, "B H W"] | None = None,
        keep: Literal["all", "last"] | int = "all",
    ) -> Prediction:
        """Call the module and check its output. The arguments are as for `RAFT`, and labels are ignored.

        Raises:
            ValueError: The images differ in shape or are normalized, `num_updates` is below 1, or an
                initial flow is given.
            PluginError: The module raised an exception or returned something other than flows.
        """
        check_call(image1, image2, num_updates)
        check_range(self, image1=image1, image2=image2)
        if flow_init is not None:
            raise _no_initial_flow(self)
        prediction = self._run_module(image1, image2, num_updates)
        self._add_warp_occlusion(prediction, image1, image2)
        if keep == "all":
            return prediction

        def select(values: list[Tensor]) -> list[Tensor]:
            *earlier, last = values
            return [last] if keep == "last" else [*earlier[keep - 1 : keep], last]

        mixtures = prediction.mixtures and select(prediction.mixtures)
        return replace(prediction, flows=select(prediction.flows), mixtures=mixtures)

    def _run_module(self, image1: Tensor, image2: Tensor, num_updates: int) -> Prediction:
        """Call the module with images of its `size_multiple`, and return its output at their own size."""
        # The module gets copies, because losses read the images after a module may have changed them.
        images = [image / 127.5 - 1 if self._normalizes else image.clone() for image in (image1, image2)]
        height, width = image1.shape[-2:]
        padding = 0, -width % self.size_multiple, 0, -height % self.size_multiple
        is_padded = self.size_multiple > STRIDE and any(padding)
        if is_padded:
            images = [F.pad(image, padding, mode="replicate") for image in images]
        with report_errors(self.location, f"network {self.arch!r}", plugin_file=self._plugin_file):
            output = self.module(*images, num_updates)
        prediction = self._to_prediction(output, images[0])
        return _cropped(prediction, height, width) if is_padded else prediction

    def _to_prediction(self, output: object, image: Float[Tensor, "B 3 H W"]) -> Prediction:
        """Check the module's output and convert it to a prediction with flows of at least float32."""
        batch, _, height, width = image.shape
        flows = output.flows if isinstance(output, Prediction) else output
        if isinstance(flows, Tensor):
            flows = list(flows) if flows.ndim == 5 else [flows]
        expected = (batch, 2, height, width)
        if not isinstance(flows, list | tuple) or not flows:
            raise self._wrong_output(_describe(flows), f"a list of flows of shape {expected} or a Prediction")
        for flow in flows:
            if not isinstance(flow, Tensor) or flow.shape != expected or not flow.is_floating_point():
                raise self._wrong_output(_describe(flow), f"float flows of shape (B, 2, H, W) = {expected}")
        flows = [in_full_precision(flow) for flow in flows]
        mixtures = output.mixtures if isinstance(output, Prediction) and self.has_uncertainty else None
        of_mixture = (batch, 4, height, width)
        if self.has_uncertainty and [mixture.shape for mixture in mixtures or ()] != [of_mixture] * len(
            flows
        ):
            raise self._wrong_output(
                "other mixtures", f"a Prediction with one of shape {of_mixture} for each flow"
            )
        if not isinstance(output, Prediction):
            return Prediction(flows=flows)
        for name, axes in (("occlusion", 3), ("segmentation1", 4), ("segmentation2", 4)):
            logits = getattr(output, name)
            if logits is not None and (logits.ndim, *logits.shape[-2:]) != (axes, height, width):
                shape = "(B, H, W)" if axes == 3 else "(B, classes, H, W)"
                raise self._wrong_output(
                    _describe(logits), f"{name} of shape {shape} at the size of the images"
                )
        uncertainty = expected_error(in_full_precision(mixtures[-1])) if mixtures else output.uncertainty
        return replace(output, flows=flows, mixtures=mixtures, uncertainty=uncertainty)

    def _wrong_output(self, actual: str, expected: str) -> PluginError:
        return PluginError(f"{self.location}: network {self.arch!r} returned {actual}; expected {expected}")

    def state_dict(self, *arguments: Any, **options: Any) -> Any:
        state = unwrap_module(self.module).state_dict(*arguments, **options)
        if self.heads:
            prefix = options.get("prefix", "") + HEAD_PREFIX
            required(self.occlusion_head).state_dict(destination=state, prefix=prefix)
        return state

    def load_state_dict(
        self, state_dict: Mapping[str, Any], strict: bool = True, assign: bool = False
    ) -> Any:
        """Load weights that were saved with any wrappers, or inside a checkpoint of other training code."""
        of_head = {name: value for name, value in state_dict.items() if str(name).startswith(HEAD_PREFIX)}
        if of_head or self.heads:
            self.add_heads(["warp-occlusion"], seed=0)
            renamed = {name.removeprefix(HEAD_PREFIX): value for name, value in of_head.items()}
            required(self.occlusion_head).load_state_dict(renamed, strict, assign)
            state_dict = {name: value for name, value in state_dict.items() if name not in of_head}
        module = unwrap_module(self.module)
        return module.load_state_dict(with_names_of(module, state_dict), strict, assign)

    def _load_from_state_dict(self, state_dict: Any, prefix: str, *arguments: Any, **options: Any) -> None:
        """Undo the renaming of `state_dict` for a parent module, which does not call `load_state_dict`."""
        inner = unwrap_module(self.module)
        path = next(name for name, module in self.named_modules() if module is inner)
        names = [name for name in self.state_dict() if prefix + name in state_dict]
        saved = {name: state_dict.pop(prefix + name) for name in names}
        for name, value in saved.items():
            owner = "occlusion_head" if name.startswith(HEAD_PREFIX) else path
            state_dict[f"{prefix}{owner}.{name.removeprefix(HEAD_PREFIX)}"] = value
        super()._load_from_state_dict(state_dict, prefix, *arguments, **options)


def _cropped(prediction: Prediction, height: int, width: int) -> Prediction:
    """Remove the padding on the right and below from every output, whatever its resolution."""
    padded_height, padded_width = prediction.flow.shape[-2:]

    def crop(value: Any) -> Any:
        if isinstance(value, list):
            return [crop(item) for item in value]
        if not isinstance(value, Tensor):
            return value
        rows = math.ceil(value.shape[-2] * height / padded_height)
        columns = math.ceil(value.shape[-1] * width / padded_width)
        return value[..., :rows, :columns]

    cropped = {field.name: crop(getattr(prediction, field.name)) for field in fields(prediction)}
    return replace(prediction, **cropped)


def with_names_of(module: nn.Module, state_dict: Mapping[str, Any]) -> Mapping[str, Any]:
    """Find a module's weights in a checkpoint, and give them the module's own names."""
    module_names = {plain_name(name): name for name in module.state_dict()}
    if state_dict.keys() == set(module_names.values()):
        return state_dict
    tensors = unwrap_state_dict(state_dict, [max(module_names, key=len)] if module_names else [])
    return {module_names.get(name, name): value for name, value in tensors.items()}


def unwrap_module(module: nn.Module) -> nn.Module:
    """Return the module inside any number of torch's wrappers, such as DataParallel and torch.compile."""
    if isinstance(module, nn.DataParallel | DistributedDataParallel | AveragedModel):
        return unwrap_module(module.module)
    inner = next((child for name, child in module.named_children() if f"{name}." in PREFIXES), None)
    return module if inner is None else unwrap_module(inner)


def require_warm_start(network: FlowNetwork) -> None:
    """Raise a ValueError if a network takes no initial flow. A job would fail only at its second pair."""
    if type(network).forward is CustomNetwork.forward:
        raise _no_initial_flow(network)


def _no_initial_flow(network: FlowNetwork) -> ValueError:
    return ValueError(
        f"network {network.arch!r} does not accept an initial flow: use {option('start', 'zero')}"
    )


def as_network(model: object) -> FlowNetwork:
    """Return one of semraft's networks with its stored settings, and wrap any other in a `CustomNetwork`."""
    if not isinstance(model, nn.Module):
        raise ValueError(
            f"model: expected a torch.nn.Module, got {type(model).__name__}; `semraft.load` reads weights"
        )
    inner = unwrap_module(model)
    if not isinstance(inner, FlowNetwork):
        return CustomNetwork(model)
    # torch.compile forwards attributes and is kept. DataParallel does not, and gains nothing on one pair.
    return cast(FlowNetwork, next(part for part in model.modules() if hasattr(part, "validation_finish")))


def _default_updates(module: nn.Module) -> int | None:
    """Return the default of the third parameter of a module's `forward`, if it has one."""
    try:
        default = list(inspect.signature(module.forward).parameters.values())[2].default
    except IndexError, ValueError:  # A scripted module has no signature.
        return None
    return default if isinstance(default, int) else None


def _describe(value: object) -> str:
    if isinstance(value, Tensor):
        return f"a {str(value.dtype).removeprefix('torch.')} tensor of shape {tuple(value.shape)}"
    is_empty = isinstance(value, list | tuple) and not value
    return f"{'an empty' if is_empty else 'a'} {type(value).__name__}"
