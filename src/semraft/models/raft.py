"""RAFT: recurrent all-pairs field transforms for optical flow (Teed and Deng, ECCV 2020)."""

from collections.abc import Iterator, Sequence
from functools import partial
from typing import Literal

import torch
from jaxtyping import Float
from torch import Tensor
from torch.nn import functional as F

from semraft.config import CorrelationKind, Recompute
from semraft.models.correlation import in_full_precision, make_lookup
from semraft.models.encoder import (
    STRIDE,
    BottleneckBlock,
    Encoder,
    ResidualBlock,
    ignores_batching,
    output_channels,
)
from semraft.models.fast.update import Kernels
from semraft.models.heads import OcclusionHead
from semraft.models.iterative import IterativeNetwork
from semraft.models.memory import RecomputeMode, maybe_checkpoint
from semraft.models.refinement import EncodedPair, Refinement, cell_positions
from semraft.models.update import MaskHead, MotionEncoder, UpdateBlock, upsample_bilinear, upsample_convex
from semraft.ops.kernels.compiled import has_cpu_kernel
from semraft.ops.kernels.conv2d import in_fast_format, prepare_all
from semraft.ops.kernels.switch import fixed_shape

SMALL_BATCH_PX = 40_000
"""Up to this many pixels in a batch, Python's overhead is about half of the encoder's time."""


class RAFT(IterativeNetwork):
    """The RAFT network: two encoders, a correlation lookup, a recurrent update block and upsampling.

    Flow, coordinates and correlation stay in float32 under autocast. Heads (`add_heads`) and class
    conditioning (`condition_on`) are created after all other weights.

    Args:
        mask_head: The head for convex upsampling. If None, the flow is upsampled bilinearly.
        unit_features: Scale every feature vector to length sqrt(C). A correlation is then sqrt(C) times a
            cosine, which is bounded and soft enough to train on.
        correlation: See `IterativeNetwork`.
        recompute: See `IterativeNetwork`.
    """

    batches_frames = True
    refines_from_both_images = False

    def __init__(
        self,
        *,
        arch: str,
        feature_encoder: Encoder,
        context_encoder: Encoder,
        update_block: UpdateBlock,
        mask_head: MaskHead | None,
        levels: int,
        radius: int,
        unit_features: bool = False,
        correlation: CorrelationKind = "auto",
        recompute: Recompute = "nothing",
    ) -> None:
        super().__init__(arch, correlation, recompute)
        self.feature_encoder = feature_encoder
        self.context_encoder = context_encoder
        self.update_block = update_block
        self.mask_head = mask_head
        self.levels = levels
        self.radius = radius
        self.unit_features = unit_features

    def refine(self, pair: EncodedPair) -> Iterator[Refinement]:
        """Yield the kept iterations of `refinements`."""
        for output in self.refinements(
            pair.image1,
            pair.features1,
            pair.features2,
            pair.classes,
            pair.num_updates,
            pair.flow_init,
            pair.keep,
            pair.recompute,
        ):
            yield Refinement(output[:, :2], occlusion=output[:, 2] if fixed_shape(output)[1] > 2 else None)

    def refinements(
        self,
        image1: Float[Tensor, "B 3 P Q"],
        features1: Float[Tensor, "B C h w"],
        features2: Float[Tensor, "B C h w"],
        classes: Sequence[Float[Tensor, "B K h w"]],
        num_updates: int,
        flow_init: Float[Tensor, "B 2 h w"] | None,
        keep: Literal["all", "last"] | int,
        again: RecomputeMode,
    ) -> Iterator[Float[Tensor, "B D P Q"]]:
        """Yield the flow of the padded frames after each kept iteration.

        With the head `occlusion`, the last result has the occlusion logits as a third channel.
        """
        lookup = make_lookup(features1, features2, self.levels, self.radius, num_updates, self.correlation)
        checkpoint_outside_gru = partial(maybe_checkpoint, self, again != "nothing")
        checkpoint_update = partial(maybe_checkpoint, self, again == "everything")
        context = checkpoint_outside_gru(self.context_encoder, image1)
        if self.label_conditioning is not None:
            context = context + self.label_conditioning(*classes)
        hidden, context = context.split(self.update_block.channels, dim=1)
        hidden = torch.tanh(hidden)
        constants = self.update_block.prepare(F.relu(context))
        mask_kernels = {} if self.mask_head is None else prepare_all(self.mask_head, hidden)
        occlusion_head = self._find_head("occlusion", OcclusionHead)
        coords = cell_positions(features1)
        flow = in_fast_format(torch.zeros_like(coords) if flow_init is None else flow_init.to(coords.dtype))

        def update(hidden: Tensor, flow: Tensor) -> tuple[Tensor, Tensor]:
            hidden, delta_flow = self.update_block(hidden, constants, lookup(coords + flow), flow)
            return hidden, flow + delta_flow

        for updates_left in reversed(range(num_updates)):
            # Detach the flow: no gradient through the lookup coordinates (as in RAFT).
            hidden, flow = checkpoint_update(update, hidden, flow.detach())
            if keep in ("all", num_updates - updates_left) or updates_left == 0:
                coarse_output = STRIDE * flow
                if updates_left == 0 and occlusion_head is not None:
                    coarse_output = torch.cat([coarse_output, occlusion_head(hidden).to(flow.dtype)], dim=1)
                yield checkpoint_outside_gru(self.upsample, coarse_output, hidden, mask_kernels)

    def features(self, image: Float[Tensor, "B 3 H W"]) -> Float[Tensor, "B C h w"]:
        """Compute the matching features of an image, in full precision."""
        features = in_full_precision(self.feature_encoder(image))
        return F.normalize(features) * features.shape[1] ** 0.5 if self.unit_features else features

    def upsample(
        self, cells: Float[Tensor, "B C h w"], hidden: Float[Tensor, "B D h w"], kernels: Kernels
    ) -> Float[Tensor, "B C 8*h 8*w"]:
        """Upsample values from 1/8 to full resolution, with the same mask for all channels."""
        if self.mask_head is None:
            return upsample_bilinear(cells)
        return (self._altered_upsampling or upsample_convex)(cells, self.mask_head(hidden, kernels))

    def _batches_small_frames(self, images: Tensor) -> bool:
        if not has_cpu_kernel(images) or images[:, 0].numel() > SMALL_BATCH_PX:
            return False
        is_stock = type(self) is RAFT and getattr(self.features, "__func__", None) is _features_of_raft
        return self.batches_frames and is_stock and ignores_batching(self.feature_encoder)

    def _feature_channels(self) -> int:
        return output_channels(self.feature_encoder) or super()._feature_channels()

    def _state_channels(self) -> tuple[int, int]:
        return self.update_block.channels


_features_of_raft = RAFT.features


def raft_large(correlation: CorrelationKind = "auto") -> RAFT:
    """Build RAFT as published, with 5.3 million parameters and random weights.

    Examples:
        >>> sum(parameter.numel() for parameter in semraft.raft_large().parameters())
        5257536
    """
    hidden, context = 128, 128
    levels, radius = 4, 4
    return RAFT(
        arch="large",
        correlation=correlation,
        feature_encoder=Encoder(ResidualBlock, (64, 64, 96, 128), 256, "instance"),
        context_encoder=Encoder(ResidualBlock, (64, 64, 96, 128), hidden + context, "batch"),
        update_block=UpdateBlock(
            MotionEncoder(levels * (2 * radius + 1) ** 2, (256, 192), (128, 64), 128),
            hidden,
            context,
            kernels=((1, 5), (5, 1)),
            head_width=256,
        ),
        mask_head=MaskHead(hidden, 256),
        levels=levels,
        radius=radius,
    )


def raft_small(correlation: CorrelationKind = "auto") -> RAFT:
    """Build RAFT small as published, with 1.0 million parameters and random weights.

    Examples:
        >>> sum(parameter.numel() for parameter in semraft.raft_small().parameters())
        990162
    """
    hidden, context = 96, 64
    levels, radius = 4, 3
    return RAFT(
        arch="small",
        correlation=correlation,
        feature_encoder=Encoder(BottleneckBlock, (32, 32, 64, 96), 128, "instance"),
        context_encoder=Encoder(BottleneckBlock, (32, 32, 64, 96), hidden + context, "none"),
        update_block=UpdateBlock(
            MotionEncoder(levels * (2 * radius + 1) ** 2, (96,), (64, 32), 82),
            hidden,
            context,
            kernels=((3, 3),),
            head_width=128,
        ),
        mask_head=None,
        levels=levels,
        radius=radius,
    )


def raft_tiny(correlation: CorrelationKind = "auto") -> RAFT:
    """Build a RAFT for studies on a CPU, with 0.55 million parameters and random weights.

    It has no batch norm. Only the stem runs at half resolution, where the published networks spend most of
    their time. This halves the time of a step at the same error.

    Examples:
        >>> images = 255 * torch.rand(2, 1, 3, 64, 96)
        >>> semraft.raft_tiny()(*images, num_updates=3).flow.shape
        torch.Size([1, 2, 64, 96])
    """
    hidden, context = 48, 48
    levels, radius = 3, 3
    return RAFT(
        arch="tiny",
        correlation=correlation,
        feature_encoder=Encoder(ResidualBlock, (16, 32, 48), 64, "instance"),
        context_encoder=Encoder(ResidualBlock, (16, 32, 48), hidden + context, "none"),
        update_block=UpdateBlock(
            MotionEncoder(levels * (2 * radius + 1) ** 2, (64,), (32, 16), 48),
            hidden,
            context,
            kernels=((3, 3),),
            head_width=64,
        ),
        mask_head=MaskHead(hidden, 48),
        levels=levels,
        radius=radius,
        unit_features=True,
    )
