"""The definition of an auxiliary loss term: its function, its options and the inputs that it needs."""

import inspect
import typing
from collections.abc import Callable, Mapping
from dataclasses import dataclass, fields
from typing import Any, Literal

import torch
from jaxtyping import Bool, Float, Int64
from torch import Tensor

from semraft.config import LossConfig, TermConfig
from semraft.losses.masks import occluded_pixels, region
from semraft.ops.class_lists import COMMON_LIST, has_other_ids
from semraft.ops.labels import segment_ids, separate_own_classes
from semraft.sample import FlowBatch, Prediction, required
from semraft.storage.pickles import accepts_old_pickles

DECODED = ("segmentation1", "segmentation2")
"""The fields of a prediction that the segmentation decoder fills."""
PASSES = frozenset({"backward_flow", "still", "viewed"})
"""The fields of a prediction that an additional forward pass fills (`training.auxiliary_passes`)."""
PLACE = ("where", "mask", "labels")
"""The options shared by all terms that act on selected pixels."""
SEGMENTS = (*PLACE, "boundary")
"""The options shared by all terms that act inside segments."""


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, slots=True)
class TermInputs:
    """The inputs of a term in one step. The optional fields that the term declares are present.

    Attributes:
        prediction: The network's outputs. Those in the term's `heads` are present.
        batch: The images, the ground truth and the labels. The fields in the term's `needs` are present.
        term: The definition of the term.
        config: The weight and the options that the run gives the term.
        trusted: The pixels (B, H, W) whose ground truth is valid, finite and shorter than
            `--loss.max-flow-px`.
        flows: A list with the flow (B, 2, H, W) of each iteration in pixels, on every device.
        loss: The settings of the run's flow loss.
    """

    prediction: Prediction
    batch: FlowBatch
    term: "Term"
    config: TermConfig
    trusted: Bool[Tensor, "B H W"]
    flows: list[Float[Tensor, "B 2 H W"]]
    loss: LossConfig = LossConfig()  # noqa: RUF009  # It is frozen.

    @property
    def mask(self) -> str:
        """The name of the method that finds occluded pixels, with `auto` resolved."""
        return self.term.mask_of(self.config)

    @property
    def region(self) -> Bool[Tensor, "B H W"]:
        """The pixels that the option `where` selects."""
        return region(self.config.where, self.batch.labels1, self.trusted)

    @property
    def acting(self) -> Bool[Tensor, "B H W"]:
        """The pixels of `region` that are not occluded according to the option `mask`."""
        hidden = occluded_pixels(self.mask, self.prediction, self.batch)
        return self.region if hidden is None else self.region & ~hidden

    @property
    def labels1(self) -> Int64[Tensor, "B H W"]:
        """The class ids of frame 1: the decoder's for a term that reads its logits, else the common ids."""
        return self._choose_ids(self.batch.labels1, self.batch.class_ids1)

    @property
    def labels2(self) -> Int64[Tensor, "B H W"]:
        """The class ids of frame 2."""
        return self._choose_ids(self.batch.labels2, self.batch.class_ids2)

    def _choose_ids(self, common: Tensor | None, of_decoder: Tensor | None) -> Tensor:
        reads_logits = not set(DECODED).isdisjoint(self.term.heads)
        if not reads_logits or of_decoder is None:
            return required(common)
        # A batch from `collate` has the dataset's ids, which a decoder of the common classes does not know.
        logits = self.prediction.segmentation1
        is_common = logits is not None and logits.shape[1] == len(COMMON_LIST)
        is_named = bool(self.batch.classes) or has_other_ids(self.prediction.classes)
        return required(common) if is_common and not is_named else of_decoder

    @property
    def segments1(self) -> Int64[Tensor, "B H W"]:
        """The segment ids of frame 1, by class or by instance according to the option `boundary`."""
        return self._segments(self.batch.labels1, self.batch.class_ids1, self.batch.instances1)

    @property
    def segments2(self) -> Int64[Tensor, "B H W"]:
        """The segment ids of frame 2."""
        return self._segments(self.batch.labels2, self.batch.class_ids2, self.batch.instances2)

    def _segments(self, labels: Tensor | None, class_ids: Tensor | None, instances: Tensor | None) -> Tensor:
        classes = separate_own_classes(required(labels), class_ids)
        return segment_ids(classes, required(instances) if self.config.boundary == "instance" else None)


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, slots=True)
class Term:
    """An auxiliary loss term that `--loss.terms` can add to the flow loss.

    Attributes:
        values: A function of `TermInputs` that returns one value per iteration, or a single value. Its
            keyword-only parameters are the options of the term, and need defaults.
        scalar: The name of the term in metrics. For a plugin's term the default is NAME_loss.
        about: A sentence that `semraft losses` prints.
        source: The publication or study that defines the term.
        needs: The optional batch fields that the term reads, such as "labels1". Options can add further
            fields.
        heads: The optional prediction fields that the term reads, such as "occlusion". Options can add
            others.
        place: The shared options that the term supports: PLACE, SEGMENTS or a subset of them.
        mask: The occlusion method that `mask=auto` selects.
        refused_masks: The values of the option `mask` that the term rejects.
        acts_on: The network output that the term reads. Only terms on the flow are also evaluated on ground
            truth.
        has_fixed_mask: Whether the pixels that the term counts never depend on the network's output, except
            through the options `mask` and `labels`. Micro-batches then need no additional forward pass to
            count them.
        supervises: Whether the term gives its heads a target, which a constant output cannot meet. By default
            it does, unless it reads the classes of both frames and no labels, as a consistency loss does.
        skips_unlabeled_frame2: Whether the term reads `segmentation2` only if the batch has `labels2`, which
            can save a pass.
        weights_flow_loss: Whether the term is the run's own flow loss with other weights. Its weight then
            suits every flow loss, and with `labels=none` it still gets the labels, from which its control
            takes the number of pixels.
    """

    values: Callable[..., Float[Tensor, " N"]]
    scalar: str = ""
    about: str = ""
    source: str = ""
    needs: tuple[str, ...] = ()
    heads: tuple[str, ...] = ()
    place: tuple[str, ...] = ()
    mask: str = "none"
    refused_masks: tuple[str, ...] = ()
    acts_on: Literal["flow", "features", "heads", "further pass"] = "flow"
    has_fixed_mask: bool = False
    supervises: bool | None = None
    skips_unlabeled_frame2: bool = False
    weights_flow_loss: bool = False

    @property
    def options(self) -> tuple[str, ...]:
        """The names of the term's options, except those that every term has (COMMON_OPTIONS)."""
        return (*self.place, *own_options(self))

    def mask_of(self, config: TermConfig) -> str:
        """Return the method that finds occluded pixels, with `auto` resolved."""
        return self.mask if config.mask == "auto" else config.mask

    def needed_fields(self, config: TermConfig) -> tuple[str, ...]:
        """Return the optional batch fields that the term reads with these options."""
        needs = [*self.needs]
        if config.boundary == "instance":
            needs += [name.replace("labels", "instances") for name in self.needs if name.startswith("labels")]
        if config.where not in ("all", "unsupervised"):
            needs.append("labels1")
        of_mask = {"exact": ["occluded1"], "flow": ["occluded_by_flow"], "same-label": ["labels1", "labels2"]}
        needs += of_mask.get(self.mask_of(config), [])
        if config.labels == "decoder":
            needs = [name for name in needs if not name.startswith("labels")]
        elif config.labels == "none" and not self.weights_flow_loss:
            needs = [name for name in needs if not name.startswith(("labels", "instances"))]
        return tuple(dict.fromkeys(needs))

    def needed_heads(self, config: TermConfig) -> tuple[str, ...]:
        """Return the optional prediction fields that the term reads with these options."""
        of_mask = {"forward-backward": ["backward_flow"], "predicted": ["occlusion"]}
        heads = [*self.heads, *of_mask.get(self.mask_of(config), [])]
        return tuple(dict.fromkeys([*heads, *(DECODED if config.labels == "decoder" else ())]))

    def counts_from_batch(self, config: TermConfig) -> bool:
        """Return whether the term's pixels can be counted without running the network."""
        reads_network = (
            self.mask_of(config) in ("forward-backward", "predicted") or config.labels == "decoder"
        )
        return self.has_fixed_mask and not reads_network and PASSES.isdisjoint(self.heads)

    def trains_only_features(self, config: TermConfig) -> bool:
        """Return whether the term's gradient reaches only the feature encoder and the decoder behind it."""
        is_of_decoder = _are_decoded(self.heads) and self.acts_on == "heads"
        spares_flow = config.options.get("gradient") == "segmentation" or not self.reads_flow(config)
        return self.acts_on == "features" or is_of_decoder or spares_flow

    def reads_flow(self, config: TermConfig) -> bool:
        """Return whether the term needs more of the network than its decoder."""
        ignores_flow = self.acts_on == "heads" or config.options.get("along") == "truth"
        return not (ignores_flow and _are_decoded(self.needed_heads(config)))

    def taught_heads(self, config: TermConfig) -> tuple[str, ...]:
        """Return the prediction fields whose heads receive gradients from the term with these options."""
        return () if config.options.get("gradient") == "flow" else self.heads

    @property
    def is_supervision(self) -> bool:
        """The value of `supervises`, with its default resolved."""
        if self.supervises is not None:
            return self.supervises
        return not set(DECODED) <= set(self.heads) or any("labels" in name for name in self.needs)

    @property
    def is_temporal(self) -> bool:
        """Whether the term only compares the decoded classes of the two frames."""
        return set(DECODED) <= set(self.heads) and not self.is_supervision

    def learns_from_labels(self, config: TermConfig) -> bool:
        """Return whether the term trains only the decoder, with the dataset's labels as its target."""
        has_labels = any("labels" in name for name in self.needed_fields(config))
        return has_labels and self.is_supervision and _are_decoded(self.heads)

    def reads_unlabeled_frame2(self, config: TermConfig) -> bool:
        """Return whether the term reads the decoded classes of frame 2 even if that frame has no labels."""
        return "segmentation2" in self.needed_heads(config) and not self.skips_unlabeled_frame2


def _are_decoded(outputs: tuple[str, ...]) -> bool:
    """Return whether there are outputs, and the decoder fills all of them."""
    return bool(outputs) and set(outputs) <= set(DECODED)


COMMON_OPTIONS = frozenset(
    {"name", "weight", "share", "measure_after", "measure_again", "ramp", "schedule", "modulation", "options"}
)
"""The fields of TermConfig that apply to every term."""


def own_options(term: Term) -> Mapping[str, inspect.Parameter]:
    """Return the term-specific options, which are the keyword-only parameters of the term's function."""
    parameters = inspect.signature(term.values).parameters
    return {name: entry for name, entry in parameters.items() if entry.kind is entry.KEYWORD_ONLY}


def option_values(term: Term, config: TermConfig) -> dict[str, Any]:
    """Return the values of all term-specific options, including the defaults.

    Raises:
        ValueError: An option is unknown or has an invalid value.
    """
    parameters, hints = own_options(term), typing.get_type_hints(term.values)
    values = {name: parameter.default for name, parameter in parameters.items()}
    for name, value in config.options.items():
        if name not in parameters:
            raise _no_such_option(term, config.name, name)
        kind = hints.get(name, type(parameters[name].default))
        values[name] = _of_type(kind, value, f"loss term {config.name!r}: {name.replace('_', '-')}")
    return values


def check_options(term: Term, config: TermConfig) -> None:
    """Raise a ValueError if an option of a term is unknown or invalid, or if two exclude each other."""
    supported = {*COMMON_OPTIONS, *term.place}
    if config.labels == "none" and {"labels1", "labels2"} & {*term.needs}:
        supported.add("labels")  # Every term on labels needs a control, and a plugin may not declare it.
    for field in fields(TermConfig):
        if field.name in supported:
            continue
        if getattr(config, field.name) != field.default:
            raise _no_such_option(term, config.name, field.name)
    option_values(term, config)
    nothing = torch.zeros(1, 1, 1, dtype=torch.int64)
    region(config.where, nothing, nothing == 0)  # Raises an error for an unknown class.
    if config.labels == "decoder" and config.boundary == "instance":
        raise ValueError(
            f"loss term {config.name!r}: labels=decoder provides no instances, so use boundary=class"
        )
    if config.mask in term.refused_masks:
        raise ValueError(f"loss term {config.name!r} does not support mask={config.mask}: use exact")


def _no_such_option(term: Term, name: str, option: str) -> ValueError:
    known = ", ".join(option.replace("_", "-") for option in term.options) or "no term-specific options"
    return ValueError(f"loss term {name!r} has no option {option.replace('_', '-')}; it has {known}")


def _of_type(kind: Any, value: object, subject: str) -> Any:
    """Convert a value to the type of an option, which is a Literal, bool, int, float or str."""
    if typing.get_origin(kind) is Literal:
        if value not in typing.get_args(kind):
            known = ", ".join(map(str, typing.get_args(kind)))
            raise ValueError(f"{subject} is {str(value)!r}: choose from {known}")
    elif kind is bool:
        if str(value).lower() not in ("true", "false", "1", "0"):
            raise ValueError(f"{subject} is {str(value)!r}: expected true or false")
        return str(value).lower() in ("true", "1")
    elif kind in (int, float):
        if not isinstance(value, (int, kind)):
            raise ValueError(f"{subject} is {str(value)!r}: expected a {'whole ' * (kind is int)}number")
        return kind(value)
    return value
