"""An adapter that lets semraft train and evaluate any flow network."""

import inspect
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any, Literal, NamedTuple, cast
from weakref import WeakKeyDictionary

import torch
from jaxtyping import Float, Int64, Real
from torch import Tensor, nn
from torch.nn import functional as F
from torch.nn.parallel import DistributedDataParallel
from torch.optim.swa_utils import AveragedModel

from semraft.config import DECODERS, Head
from semraft.config.architectures import Architecture
from semraft.models.backbone import Backbone
from semraft.models.class_outputs import stored_classes
from semraft.models.correlation import in_full_precision
from semraft.models.custom_outputs import remove_padding, to_prediction, wrong_output
from semraft.models.encoder import STRIDE
from semraft.models.heads import (
    BACKBONE_DESCRIPTION,
    HEAD_PREFIXES,
    LAYER_NAME,
    heads_of,
    is_of_head,
    read_text,
    store_text,
)
from semraft.models.inputs import check_call, check_range, size_multiple_of
from semraft.models.memory import FrozenRunningStats
from semraft.models.named_layers import (
    MAX_CALLS,
    LayerFeatures,
    Recorder,
    keep_outermost,
    list_layers,
    locate_features,
)
from semraft.models.network import FlowNetwork, copy_network, evaluation_mode, reference_tensor
from semraft.models.state_dicts import PREFIXES, with_names_of
from semraft.models.with_heads import NetworkWithHeads
from semraft.ops.class_lists import COMMON_LIST
from semraft.sample import ClassList, Prediction, required
from semraft.storage.user_code import CodeLocation, PluginRecord, locate, report_errors
from semraft.system.notices import option

CUSTOM_ARCHITECTURES: dict[str, Callable[[], FlowNetwork]] = {}
"""The architectures of the active plugins (`semraft.plugins.use_plugins`), by name."""
HEAD_MARK = "semraft_"
"""What precedes the names of the added heads in a state dict. The module may have a `decoder` of its own."""
ADDED_PREFIXES = tuple(HEAD_MARK + prefix for prefix in HEAD_PREFIXES)
TRIAL_SIZE_PX = 128
LAYER_TRIAL_SHAPE = (2, 3, 128, 192)


class ModuleFacts(NamedTuple):
    """What a module shows only when it runs."""

    has_iterations: bool = True
    feature_channels: int = 0
    classes: ClassList = ()


class _Unusable:
    """An argument that makes a module fail if it counts, computes or compares with it."""

    __bool__ = __eq__ = None  # type: ignore[assignment]


_known_facts: WeakKeyDictionary[nn.Module, ModuleFacts] = WeakKeyDictionary()
"""The results of the trials. As an attribute, a result would change the identity of its network."""


class CustomNetwork(NetworkWithHeads):
    """Wraps a module whose `forward(image1, image2, num_updates)` returns a list of flows or a `Prediction`.

    The images are float tensors of shape (B, 3, H, W) with RGB values in 0..255. H and W are multiples of 8,
    and of the module's attribute `size_multiple` if it has one. The last flow has shape (B, 2, H, W).
    Earlier flows may be smaller, and each is in its own pixels. Their number need not equal `num_updates`.

    An added decoder reads the layer that `read_layer` names, or else the features that the module returns.
    Without either, it has an encoder of its own.

    The state dict has the keys of the module without wrappers such as torch.compile, so that the weights of
    a checkpoint load into the module without semraft. Only the tensors of the added heads, which begin with
    `HEAD_MARK`, are not the module's.

    Args:
        module: The network. It is available as the attribute `module`.
        arch: Name of the architecture in checkpoints and messages. Default: the name of the module's class.
        plugin: The record of the plugin that defines the architecture.
    """

    _read: tuple[str, LayerFeatures] | None = None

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
        *,
        with_heads: bool = True,
        with_decoder: bool = True,
        with_flow: bool = True,
    ) -> Prediction:
        """Call the module and check its output. The arguments are as for `RAFT`, and labels are ignored.

        Raises:
            ValueError: The images differ in shape or are normalized, `num_updates` is below 1, or an
                initial flow is given.
            PluginError: The module raised an exception or returned something other than flows.
        """
        if num_updates == 0 and not self.has_iterations:  # See `Settings.num_updates`.
            num_updates = 1
        check_call(image1, image2, num_updates)
        check_range(self, image1=image1, image2=image2)
        if flow_init is not None:
            raise _no_initial_flow(self)
        decodes = self.decoder is not None and with_heads and with_decoder
        if decodes and self._read:
            prediction = self._run_reading(image1, image2, num_updates if with_flow else 1)
        elif with_flow or not hasattr(self.decoder, "encoder"):
            prediction = self._run_module(image1, image2, num_updates)
        else:
            prediction = Prediction(flows=[torch.zeros_like(image1[:, :2])])
        if decodes:
            logits = self._segment_frame(image1, prediction.features1)
            prediction.segmentation1 = logits
            prediction.segmentation2 = (
                logits if image2 is image1 else self._segment_frame(image2, prediction.features2)
            )
            prediction.classes = self.class_list
        if with_heads and with_flow:
            self._add_warp_occlusion(prediction, image1, image2)
        if keep == "all":
            return prediction

        def select(values: list[Tensor]) -> list[Tensor]:
            *earlier, last = values
            return [last] if keep == "last" else [*earlier[keep - 1 : keep], last]

        mixtures = prediction.mixtures and select(prediction.mixtures)
        return replace(prediction, flows=select(prediction.flows), mixtures=mixtures)

    def segment(self, images: Real[Tensor, "B 3 H W"]) -> Float[Tensor, "B K H W"]:
        """Predict the class logits of RGB images in 0..255. The module gets each image as both frames."""
        if not self.class_list:
            raise ValueError("the network has no decoder: add one with `semraft train files-segmentation`")
        prediction: Prediction = self(images, images, self.validation_updates, with_flow=False)
        return required(prediction.segmentation1)

    @property
    def architecture(self) -> Architecture:
        usual = super().architecture
        return usual if self.has_iterations else replace(usual, num_updates=1, validation_updates=1)

    @property
    def class_list(self) -> ClassList:
        if self.decoder is not None:
            return super().class_list
        return self._find_facts().classes

    @property
    def has_iterations(self) -> bool:
        return self._find_facts().has_iterations

    @property
    def _origin(self) -> str:
        return f"{self.location}: network {self.arch!r}"

    def _feature_channels(self) -> int:
        return self._read[1].channels if self._read else self._find_facts().feature_channels

    def _make_head(self, head: Head, seed: int, backbone: Backbone | None) -> nn.Module:
        part = super()._make_head(head, seed, backbone)
        if self._read and head in DECODERS:
            part.register_buffer("layer_name", store_text(self._read[0]))
        return part

    def read_layer(self, name: str) -> None:
        """Let the decoder that is added next read a layer of `module`, or raise a ValueError."""
        if self._read and self._read[0] == name:
            return
        if self.decoder is not None:
            raise ValueError(
                f"the weights have a decoder that was not built with {option('model.decoder_layer', name)}: "
                "to train a new one, remove it with `semraft convert --drop-heads`"
            )
        if not (found := self._try_layers([name])):
            raise ValueError(
                f"network {self.arch!r} has no layer {name!r} with features: {self.suggest_layers()}"
            )
        self._read = name, found[name]

    def suggest_layers(self) -> str:
        """Name the layers that a decoder can read. Those that encode each frame separately are preferred."""
        found = self._try_layers(list_layers(unwrap_module(self.module)))
        separate = [name for name, features in found.items() if features.second is not None]
        names = ", ".join(f"{name} (1/{found[name].stride})" for name in keep_outermost(separate or found))
        if not names:
            return "return its features as `features1` and `features2` of a semraft.Prediction"
        return f"set {option('model.decoder_layer')} to one of {names}, or to a layer inside"

    @torch.no_grad()
    def _try_layers(self, names: Collection[str]) -> dict[str, LayerFeatures]:
        """Run the module on noise, and return the features of those layers that have some."""
        modules = unwrap_module(self.module).named_modules(remove_duplicate=False)
        layers = {name: layer for name, layer in modules if name in names}
        noise = torch.rand(LAYER_TRIAL_SHAPE, generator=torch.Generator().manual_seed(0), device="cpu")
        image = 255 * noise.to(reference_tensor(self))
        moving, still = Recorder(layers, image), Recorder(layers, image)
        with evaluation_mode(self), torch.random.fork_rng(devices=[]):
            # A mirror image has the same mean, which some networks subtract from both frames.
            self._run_module(image, image.flip(-1), MAX_CALLS + 1, moving)
            self._run_module(image, image, MAX_CALLS + 1, still)
        return {name: found for name in layers if (found := locate_features(name, moving, still))}

    def _run_reading(self, image1: Tensor, image2: Tensor, num_updates: int) -> Prediction:
        """Call the module, and return the output of the decoder's layer as the features of the prediction."""
        name, features = required(self._read)
        layers = {name: unwrap_module(self.module).get_submodule(name)}
        recorder = Recorder(layers, image1)
        prediction = self._run_module(image1, image2, num_updates, recorder)
        prediction.features1 = prediction.features2 = recorder.read(name, features.first)
        if features.second is not None:
            prediction.features2 = recorder.read(name, features.second)
        elif image2 is not image1:
            swapped = Recorder(layers, image1)
            with FrozenRunningStats(self.module):
                self._run_module(image2, image1, 1, swapped)
            prediction.features2 = swapped.read(name, features.first)
        return prediction

    def _find_facts(self) -> ModuleFacts:
        inner = unwrap_module(self.module)
        if inner not in _known_facts:
            _known_facts[inner] = self._try_module(inner)
        return _known_facts[inner]

    @torch.no_grad()
    def _try_module(self, inner: nn.Module) -> ModuleFacts:
        """Run a copy of the module on a small pair, first with a number of iterations that it cannot use."""
        image = reference_tensor(self).new_full((1, 3, TRIAL_SIZE_PX, TRIAL_SIZE_PX), 128)
        for num_updates in (_Unusable(), 1):
            # A real call reports a module that does not work.
            with suppress(Exception), torch.random.fork_rng(devices=[]):
                trial = CustomNetwork(copy_network(inner)).eval()._run_module(image, image, num_updates)
                return ModuleFacts(
                    isinstance(num_updates, int),
                    0 if trial.features1 is None or trial.features2 is None else trial.features1.shape[1],
                    () if trial.segmentation1 is None else trial.classes or COMMON_LIST,
                )
        return ModuleFacts()

    def _segment_frame(self, image: Tensor, features: Tensor | None) -> Tensor:
        """Run the added decoder on the module's features of any resolution, or on its own."""
        height, width = image.shape[-2:]
        padded = F.pad(image / 127.5 - 1, (0, -width % STRIDE, 0, -height % STRIDE), mode="replicate")
        if encoder := getattr(self.decoder, "encoder", None):
            features = encoder(padded)
        elif features is None:
            expected = "features1 and features2 in every call, for the decoder"
            raise wrong_output(self._origin, "no features", expected)
        elif features.shape[-2:] != (cells := (padded.shape[-2] // STRIDE, padded.shape[-1] // STRIDE)):
            features = F.interpolate(in_full_precision(features), cells, mode="bilinear", antialias=True)
        return self._decode(in_full_precision(required(features)), padded)[..., :height, :width]

    def _call_module(self, image1: Tensor, image2: Tensor, num_updates: Any, recorder: Recorder) -> object:
        with recorder.recording():
            return self.module(image1, image2, num_updates)

    def _run_module(
        self, image1: Tensor, image2: Tensor, num_updates: object, recorder: Recorder | None = None
    ) -> Prediction:
        """Call the module with images of its `size_multiple`, and return its output at their own size."""
        # The module gets copies, because losses read the images after a module may have changed them.
        images = [image / 127.5 - 1 if self._normalizes else image.clone() for image in (image1, image2)]
        height, width = image1.shape[-2:]
        padding = 0, -width % self.size_multiple, 0, -height % self.size_multiple
        is_padded = self.size_multiple > STRIDE and any(padding)
        recorder = recorder or Recorder({}, image1)
        if is_padded:
            images = [F.pad(image, padding, mode="replicate") for image in images]
            recorder.add_padding(padding)
        with report_errors(self.location, f"network {self.arch!r}", plugin_file=self._plugin_file):
            output = self._call_module(images[0], images[1], num_updates, recorder)
        prediction = to_prediction(output, images[0], self.has_uncertainty, self._origin)
        return remove_padding(prediction, height, width) if is_padded else prediction

    def state_dict(self, *arguments: Any, **options: Any) -> Any:
        state = unwrap_module(self.module).state_dict(*arguments, **options)
        for name, part in self.named_children():
            if is_of_head(f"{name}."):
                part.state_dict(destination=state, prefix=f"{options.get('prefix', '')}{HEAD_MARK}{name}.")
        return state

    def load_state_dict(
        self, state_dict: Mapping[str, Any], strict: bool = True, assign: bool = False
    ) -> Any:
        """Load weights that were saved with any wrappers, or inside a checkpoint of other training code."""
        added = [name for name in state_dict if str(name).startswith(ADDED_PREFIXES)]
        of_heads = {name.removeprefix(HEAD_MARK): state_dict[name] for name in added}
        if layer := read_text(of_heads, LAYER_NAME):
            self.read_layer(layer)
        # The heads keep their order, because an optimizer stores its moments by position.
        for part in dict.fromkeys(name.partition(".")[0] for name in of_heads):
            is_new_decoder = part == "decoder" and self.decoder is None
            description = read_text(of_heads, BACKBONE_DESCRIPTION) if is_new_decoder else ""
            heads = heads_of(name for name in of_heads if name.startswith(part))
            self.add_heads(heads, 0, Backbone(description) if description else None)
        if self.decoder is not None:
            self.decoder.set_classes(stored_classes(of_heads))
        heads_by_name = {name: part for name, part in self.named_children() if is_of_head(f"{name}.")}
        nn.ModuleDict(heads_by_name).load_state_dict(of_heads, strict, assign)
        if added:
            state_dict = {name: value for name, value in state_dict.items() if name not in added}
        module = unwrap_module(self.module)
        return module.load_state_dict(with_names_of(module, state_dict), strict, assign)

    def _load_from_state_dict(self, state_dict: Any, prefix: str, *arguments: Any, **options: Any) -> None:
        """Undo the renaming of `state_dict` for a parent module, which does not call `load_state_dict`."""
        inner = unwrap_module(self.module)
        path = next(name for name, module in self.named_modules() if module is inner)
        names = [name for name in self.state_dict() if prefix + name in state_dict]
        saved = {name: state_dict.pop(prefix + name) for name in names}
        for name, value in saved.items():
            own_name = name.removeprefix(HEAD_MARK) if name.startswith(ADDED_PREFIXES) else f"{path}.{name}"
            state_dict[prefix + own_name] = value
        super()._load_from_state_dict(state_dict, prefix, *arguments, **options)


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
