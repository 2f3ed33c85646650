"""What an iterative network and its base class exchange: an encoded pair, and its refinements."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Literal, NamedTuple

import torch
from jaxtyping import Float
from torch import Tensor
from torch.nn import functional as F

from semraft.config import CorrelationKind
from semraft.models.correlation import Lookup, make_lookup
from semraft.models.memory import RecomputeMode
from semraft.ops.kernels.switch import is_tracing
from semraft.storage.pickles import accepts_old_pickles


@dataclass(slots=True)
class Observations:
    """The values inside a forward pass that a run's statistics need (see `Prediction`)."""

    largest_correlations: list[Tensor] = field(default_factory=list)
    mask_logits: Tensor | None = None


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, slots=True)
class EncodedPair:
    """The input of `IterativeNetwork.refine`.

    Attributes:
        image1: The first frames in -1..1, padded to the network's `size_multiple`.
        image2: The second frames.
        features1: The result of `features` for the first frames.
        features2: The same for the second frames.
        num_updates: Number of iterations.
        flow_init: The caller's initial flow at 1/8 resolution in units of 8 pixels, or None.
        classes: The class maps of both frames, if the network is conditioned on them.
        keep: The iterations whose flow is read (see `keeps`).
        correlation: How `lookup` computes the correlation.
        recompute: The activations to recompute in the backward pass.
        observations: Where RAFT and SEA-RAFT leave values for the statistics, in a run of semraft.
    """

    image1: Float[Tensor, "B 3 P Q"]
    image2: Float[Tensor, "B 3 P Q"]
    features1: Float[Tensor, "B C h w"]
    features2: Float[Tensor, "B C h w"]
    num_updates: int
    flow_init: Float[Tensor, "B 2 r c"] | None = None
    classes: Sequence[Float[Tensor, "B K r c"]] = ()
    keep: Literal["all", "last"] | int = "all"
    correlation: CorrelationKind = "auto"
    recompute: RecomputeMode = "nothing"
    observations: Observations | None = None

    def keeps(self, iteration: int) -> bool:
        """Return whether the flow after an iteration, counted from 1, is read. Others need not be yielded."""
        return self.keep in ("all", iteration) or iteration == self.num_updates

    def initial_flow(self) -> Float[Tensor, "B 2 h w"]:
        """Return `flow_init`, or zero flow if there is none."""
        if self.flow_init is None:
            return torch.zeros_like(cell_positions(self.features1))
        return self.flow_init.to(self.features1.dtype)

    def lookup(self, levels: int, radius: int) -> Lookup:
        """Return a function from a flow at 1/8 resolution to the correlation around its end points.

        The flow is in units of 8 pixels, and gets no gradient. The result has levels * (2 * radius + 1)^2
        channels, in RAFT's order. There can be up to four levels.
        """
        read = make_lookup(self.features1, self.features2, levels, radius, self.num_updates, self.correlation)
        cells = cell_positions(self.features1)
        return lambda flow: read(cells + flow.detach())


def with_padded_cells(pair: EncodedPair) -> EncodedPair:
    """Extend the initial flow and the class maps to the size of the features, by repeating their edges."""
    rows, columns = pair.features1.shape[-2:]

    def pad(cells: Tensor) -> Tensor:
        return F.pad(cells, (0, columns - cells.shape[-1], 0, rows - cells.shape[-2]), mode="replicate")

    flow_init = None if pair.flow_init is None else pad(pair.flow_init)
    return replace(pair, flow_init=flow_init, classes=[pad(classes) for classes in pair.classes])


class Refinement(NamedTuple):
    """The result of one iteration, at the size of the padded frames.

    Attributes:
        flow: The flow in pixels.
        mixture: Two logits and two log scales that describe its error (see `losses.laplace_mixture`).
        occlusion: Logits that the network computes from its hidden state.
    """

    flow: Tensor
    mixture: Tensor | None = None
    occlusion: Tensor | None = None


def check_refinement(result: object, pair: EncodedPair, has_uncertainty: bool) -> None:
    """Raise an error unless a network has yielded a `Refinement` of the size of the padded frames."""
    if not isinstance(result, Refinement):
        raise TypeError(f"refine yielded a {type(result).__name__}: yield semraft.Refinement(flow)")
    batch, _, height, width = pair.image1.shape
    require_shape("the flow of refine", result.flow, (batch, 2, height, width))
    if has_uncertainty:
        require_shape("the mixture of refine", result.mixture, (batch, 4, height, width))


def require_shape(name: str, value: object, shape: tuple[object, ...]) -> None:
    """Raise a ValueError unless a value is a tensor of this shape, in which a letter stands for any size."""
    if torch.compiler.is_compiling() or is_tracing():  # Comparing symbolic sizes would constrain the graph.
        return
    actual = tuple(value.shape) if isinstance(value, Tensor) else ()
    fits = (isinstance(size, str) or size == length for size, length in zip(shape, actual, strict=True))
    if len(actual) != len(shape) or not all(fits):
        raise ValueError(
            f"{name}: expected a tensor ({', '.join(map(str, shape))}), got {actual or type(value).__name__}"
        )


def cell_positions(features: Float[Tensor, "B C h w"]) -> Float[Tensor, "B 2 h w"]:
    """Return the integer coordinates (x, y) of every location of a feature map."""
    batch, _, height, width = features.shape
    y = torch.arange(height, device=features.device, dtype=features.dtype)
    x = torch.arange(width, device=features.device, dtype=features.dtype)
    return torch.stack(torch.meshgrid(x, y, indexing="xy")).expand(batch, -1, -1, -1)
