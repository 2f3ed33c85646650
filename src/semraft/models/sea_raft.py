"""SEA-RAFT: a simple, efficient and accurate RAFT (Wang, Lipson and Deng, ECCV 2024)."""

from collections.abc import Iterator

import torch
from jaxtyping import Float
from torch import Tensor, nn

from semraft.config import CorrelationKind
from semraft.models.convnext_update import ConvNeXtUpdate
from semraft.models.correlation import in_full_precision
from semraft.models.encoder import STRIDE, Encoder, ResidualBlock
from semraft.models.fast.update import prepare_layers
from semraft.models.heads import OcclusionHead
from semraft.models.iterative import IterativeNetwork
from semraft.models.refinement import EncodedPair, Refinement
from semraft.models.update import MaskHead, MotionEncoder
from semraft.ops.kernels.conv2d import Convolution, in_fast_format

WIDTH = 128
"""Number of channels of the hidden state, of the context and of the motion features."""
ENCODER_WIDTHS = (64, 64, 128, 256)


class SeaRAFT(IterativeNetwork):
    """The SEA-RAFT network, which predicts the flow together with the distribution of its error.

    Its context encoder reads both frames and predicts an initial flow, so N iterations give N + 1 flows. A
    `flow_init` replaces that initial flow.

    Args:
        arch: Name of the architecture.
        depths: Number of residual blocks in the encoders at 1/2, 1/4 and 1/8 resolution.
        correlation: See `IterativeNetwork`.
    """

    radius = 4
    pads_evenly = True
    predicts_mixtures = True

    def __init__(
        self, arch: str, depths: tuple[int, int, int], correlation: CorrelationKind = "auto"
    ) -> None:
        super().__init__(arch, correlation)
        self.feature_encoder = Encoder(ResidualBlock, ENCODER_WIDTHS, 2 * WIDTH, "batch", depths)
        self.context_encoder = Encoder(
            ResidualBlock, ENCODER_WIDTHS, 2 * WIDTH, "batch", depths, image_channels=6
        )
        self.initial_state = Convolution(2 * WIDTH, 2 * WIDTH, 3)
        motion_encoder = MotionEncoder(self.levels * (2 * self.radius + 1) ** 2, (256, 192), (128, 64), WIDTH)
        self.update_block = ConvNeXtUpdate(motion_encoder, WIDTH, WIDTH)
        self.flow_head = nn.Sequential(
            Convolution(WIDTH, 2 * WIDTH, 3), nn.ReLU(), Convolution(2 * WIDTH, 6, 3)
        )
        self.mask_head = MaskHead(WIDTH, 2 * WIDTH)

    def features(self, image: Float[Tensor, "B 3 H W"]) -> Float[Tensor, "B C h w"]:
        """Compute the matching features of an image, in full precision."""
        return in_full_precision(self.feature_encoder(image))

    def refine(self, pair: EncodedPair) -> Iterator[Refinement]:
        """Yield the initial flow and the flow of each iteration, as far as they are kept."""
        images = torch.cat([pair.image1, pair.image2], dim=1)
        state = self.initial_state(self._checkpoint_end(pair, self.context_encoder, images))
        if self.label_conditioning is not None:
            state = state + self.label_conditioning(*pair.classes)
        hidden, context = map(in_fast_format, state.split(WIDTH, dim=1))
        lookup = pair.lookup(self.levels, self.radius)
        update_block = self._for_iterations(self.update_block, context)
        mask_head = self._mask_head_for(pair, self.mask_head, context)
        flow_head = prepare_layers(self.flow_head, hidden)
        occlusion_head = self._find_head("occlusion", OcclusionHead)

        def read_head(hidden: Tensor) -> tuple[Tensor, Tensor]:
            outputs = in_full_precision(flow_head(hidden))
            return in_fast_format(outputs[:, :2]), outputs[:, 2:]

        def upsample(cells: Tensor, hidden: Tensor) -> Tensor:
            return self._upsample_convex(cells, mask_head(hidden))

        @self._checkpoint_update(pair)
        def update(hidden: Tensor, flow: Tensor) -> tuple[Tensor, Tensor, Tensor]:
            hidden = update_block(hidden, context, self._observe(pair, lookup(flow)), flow)
            change, mixture = read_head(hidden)
            return hidden, flow + change, mixture

        flow, mixture = read_head(hidden)
        if pair.flow_init is not None:
            flow = in_fast_format(pair.initial_flow())
        for iteration in range(pair.num_updates + 1):
            if iteration > 0:
                # Detach the flow: no gradient through the lookup coordinates (as in RAFT).
                hidden, flow, mixture = update(hidden, flow.detach())
            if pair.keeps(iteration):
                parts = [STRIDE * flow, mixture]
                if iteration == pair.num_updates and occlusion_head is not None:
                    parts.append(occlusion_head(hidden).to(flow.dtype))
                pixels = self._checkpoint_end(pair, upsample, torch.cat(parts, dim=1), hidden)
                yield Refinement(pixels[:, :2], pixels[:, 2:6], pixels[:, 6] if len(parts) > 2 else None)

    def _state_channels(self) -> tuple[int, int]:
        return self.update_block.channels


def sea_raft_s(correlation: CorrelationKind = "auto") -> SeaRAFT:
    """Build SEA-RAFT S, with 8.9 million parameters and random weights.

    Examples:
        >>> images = 255 * torch.rand(2, 1, 3, 64, 96)
        >>> prediction = semraft.sea_raft_s()(*images, num_updates=2)
        >>> len(prediction.flows), prediction.uncertainty.shape
        (3, torch.Size([1, 64, 96]))
    """
    return SeaRAFT("sea-raft-s", (2, 2, 2), correlation)


def sea_raft_m(correlation: CorrelationKind = "auto") -> SeaRAFT:
    """Build SEA-RAFT M, with 19.7 million parameters and random weights. With 12 iterations it is size L.

    Examples:
        >>> round(sum(parameter.numel() for parameter in semraft.sea_raft_m().parameters()) / 1e6, 1)
        19.7
    """
    return SeaRAFT("sea-raft-m", (3, 4, 6), correlation)
