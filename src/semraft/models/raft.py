"""RAFT: recurrent all-pairs field transforms for optical flow (Teed and Deng, ECCV 2020).

`IterativeNetwork.forward` scales and pads the frames, calls `features` for each, and then calls `refine`.
"""

from collections.abc import Callable, Iterator

import torch
from jaxtyping import Float
from torch import Tensor
from torch.nn import functional as F

from semraft.config import CorrelationKind, Recompute
from semraft.models.correlation import in_full_precision, make_lookup
from semraft.models.encoder import STRIDE, BottleneckBlock, Encoder, ResidualBlock
from semraft.models.heads import OcclusionHead
from semraft.models.iterative import IterativeNetwork
from semraft.models.refinement import EncodedPair, Refinement, cell_positions
from semraft.models.update import MaskHead, MotionEncoder, UpdateBlock, upsample_bilinear

type Layer = Callable[[Tensor], Tensor]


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

    def features(self, image: Float[Tensor, "B 3 H W"]) -> Float[Tensor, "B C h w"]:
        """Compute the matching features of an image, in full precision."""
        features = in_full_precision(self.feature_encoder(image))
        return F.normalize(features) * features.shape[1] ** 0.5 if self.unit_features else features

    def refine(self, pair: EncodedPair) -> Iterator[Refinement]:
        """Update the flow at 1/8 resolution repeatedly, and yield it at full resolution (section 3.3)."""
        lookup = make_lookup(
            pair.features1, pair.features2, self.levels, self.radius, pair.num_updates, pair.correlation
        )
        coords = cell_positions(pair.features1)
        hidden, context = self._encode_context(pair)
        # These compute the same as the layers, but do the work that all iterations share only once.
        # A layer that you have edited, hooked or replaced runs as it is written.
        update_block = self._for_iterations(self.update_block, context)
        mask_head = None if self.mask_head is None else self._mask_head_for(pair, self.mask_head, context)

        # With `recompute`, this runs again in the backward pass instead of storing its activations.
        @self._checkpoint_update(pair)
        def update(hidden: Tensor, flow: Tensor) -> tuple[Tensor, Tensor]:
            correlation = self._observe(pair, lookup(coords + flow))
            hidden, delta_flow = update_block(hidden, context, correlation, flow)
            return hidden, flow + delta_flow

        flow = pair.initial_flow()  # It is zero unless the caller has given one.
        for iteration in range(1, pair.num_updates + 1):
            # Detach the flow: no gradient through the lookup coordinates (as in RAFT).
            hidden, flow = update(hidden, flow.detach())
            if pair.keeps(iteration):  # A loss needs every flow, and a prediction only the last.
                yield self._read_out(pair, iteration, hidden, flow, mask_head)

    def upsample(
        self, cells: Float[Tensor, "B C h w"], hidden: Float[Tensor, "B D h w"], mask_head: Layer | None
    ) -> Float[Tensor, "B C 8*h 8*w"]:
        """Upsample values from 1/8 to full resolution, with the same mask for all channels."""
        if mask_head is None:
            return upsample_bilinear(cells)
        return self._upsample_convex(cells, mask_head(hidden))

    def _encode_context(self, pair: EncodedPair) -> tuple[Tensor, Tensor]:
        """Compute the initial hidden state and the context from the first frame."""
        encoded = self._checkpoint_end(pair, self.context_encoder, pair.image1)
        if self.label_conditioning is not None:
            encoded = encoded + self.label_conditioning(*pair.classes)
        hidden, context = encoded.split(self.update_block.channels, dim=1)
        return torch.tanh(hidden), F.relu(context)

    def _read_out(
        self, pair: EncodedPair, iteration: int, hidden: Tensor, flow: Tensor, mask_head: Layer | None
    ) -> Refinement:
        """Upsample the flow. The last iteration also has the occlusion, if the network has that head."""
        occlusion_head = self._find_head("occlusion", OcclusionHead)
        if occlusion_head is None or iteration < pair.num_updates:
            # This is plain RAFT. STRIDE converts the flow from cells to pixels.
            return Refinement(self._checkpoint_end(pair, self.upsample, STRIDE * flow, hidden, mask_head))
        cells = torch.cat([STRIDE * flow, occlusion_head(hidden).to(flow.dtype)], dim=1)
        pixels = self._checkpoint_end(pair, self.upsample, cells, hidden, mask_head)
        return Refinement(pixels[:, :2], occlusion=pixels[:, 2])

    def _state_channels(self) -> tuple[int, int]:
        return self.update_block.channels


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
