"""RAFT: recurrent all-pairs field transforms for optical flow (Teed and Deng, ECCV 2020)."""

from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial
from typing import Literal

import torch
from jaxtyping import Float, Int64
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.config import DECODERS, Conditioning, CorrelationKind, Head, Recompute
from semraft.kernels.conv2d import in_fast_format, prepare_all
from semraft.models.backbone import Backbone
from semraft.models.conditioning import LabelConditioning, classes_of_labels, classes_of_logits
from semraft.models.correlation import in_full_precision, make_lookup
from semraft.models.decoder import UNetDecoder
from semraft.models.encoder import STRIDE, BottleneckBlock, Encoder, ResidualBlock, pad_to_multiple
from semraft.models.heads import OcclusionHead, SegmentationDecoder, heads_of, make_head
from semraft.models.memory import RecomputeMode, choose_recompute, maybe_checkpoint
from semraft.models.network import FlowNetwork, check_call
from semraft.models.occlusion_head import WarpOcclusionHead
from semraft.models.update import (
    Kernels,
    MaskHead,
    MotionEncoder,
    UpdateBlock,
    upsample_bilinear,
    upsample_convex,
)
from semraft.notices import option, warn
from semraft.ops.image_range import describe_range, normalized_range
from semraft.sample import Prediction, required

MIN_SIZE_PX = 64
"""Minimum height and width. For smaller images, the coarsest of the four pyramid levels is empty."""


class RAFT(FlowNetwork):
    """The RAFT network: two encoders, a correlation lookup, a recurrent update block and upsampling.

    Flow, coordinates and correlation stay in float32 under autocast. Heads (`add_heads`) and class
    conditioning (`condition_on`) are created after all other weights.

    Args:
        mask_head: The head for convex upsampling. If None, the flow is upsampled bilinearly.
        unit_features: Scale every feature vector to length sqrt(C). A correlation is then sqrt(C) times a
            cosine, which is bounded and soft enough to train on.
        correlation: The lookup method (see `make_lookup`).
        recompute: The activations to recompute (see `memory.choose_recompute`). This attribute and
            `correlation` may be changed at any time, and affect the results only by rounding.
    """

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
        super().__init__(arch)
        self.feature_encoder = feature_encoder
        self.context_encoder = context_encoder
        self.update_block = update_block
        self.mask_head = mask_head
        self.occlusion_head: OcclusionHead | WarpOcclusionHead | None = None
        self.decoder: SegmentationDecoder | UNetDecoder | None = None
        self.label_conditioning: LabelConditioning | None = None
        self.levels = levels
        self.radius = radius
        self.unit_features = unit_features
        self.correlation = correlation
        self.recompute = recompute
        self._has_checked_range = False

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
        """Predict the flow from image1 to image2 after each of `num_updates` iterations.

        Args:
            image1: RGB images with values in 0..255, at least 64 x 64 pixels.
            image2: The second frames, with the same shape.
            num_updates: Number of flow update iterations.
            flow_init: Initial flow at 1/8 of the size (rounded up), in units of 8 pixels.
            labels1: Class labels of frame 1. Only a network conditioned on ground-truth labels reads them.
            labels2: Class labels of frame 2.
            keep: The iterations to upsample and return: "all", or "last", which is faster. A number, counted
                from 1, returns that iteration and the last one.
            with_heads: If False, skip the heads that the flow does not depend on.
            with_decoder: If False, skip only the decoder in that way.
            with_flow: If False, only segment the frames. The only flow of the result is then zero.

        Raises:
            ValueError: The sizes differ or are too small, `num_updates` is below 1, or required labels are
                missing.
        """
        check_inputs(image1, image2, num_updates, flow_init)
        self._check_range(image1)
        if not with_flow:
            logits1 = self.segment(image1)
            logits2 = logits1 if image2 is image1 else self.segment(image2)
            zero = torch.zeros_like(image1[:, :2])
            return Prediction(flows=[zero], segmentation1=logits1, segmentation2=logits2)
        height, width = image1.shape[-2:]
        frames = image1, image2
        image1, image2 = _prepared(image1), _prepared(image2)
        recompute = choose_recompute(self.recompute, self.arch, image1, num_updates)
        checkpoint_ends = partial(maybe_checkpoint, self, recompute != "nothing")
        # A CPU encodes one frame at a time, so that the activations fit its caches. Otherwise both frames are
        # batched, which keeps a GPU busy and makes an exported graph smaller.
        if image1.device.type == "cpu" and not torch.compiler.is_exporting():
            features1 = checkpoint_ends(self.features, image1)
            features2 = checkpoint_ends(self.features, image2)
        else:
            features1, features2 = checkpoint_ends(self.features, torch.cat([image1, image2])).chunk(2)
        prediction = Prediction(flows=[], features1=features1, features2=features2)
        if self.decoder is not None and ((with_heads and with_decoder) or self.conditioning == "decoder"):
            logits = self._decode(torch.cat([features1, features2]), torch.cat([image1, image2]))
            prediction.segmentation1, prediction.segmentation2 = logits[..., :height, :width].chunk(2)
        classes = self.classes(prediction, labels1, labels2)
        for pixels in self.refinements(
            image1, features1, features2, classes, num_updates, flow_init, keep, recompute
        ):
            prediction.flows.append(pixels[:, :2, :height, :width])
        if with_heads and isinstance(self.occlusion_head, WarpOcclusionHead):
            prediction.occlusion = self.occlusion_head(*frames, prediction.flow.detach())
        elif with_heads and self.occlusion_head is not None:
            prediction.occlusion = pixels[:, 2, :height, :width]
        return prediction

    def segment(self, images: Float[Tensor, "B 3 H W"]) -> Float[Tensor, "B K H W"]:
        """Predict the class logits of RGB images in 0..255, without any flow.

        Raises:
            ValueError: The network has no decoder, or the images are too small.
        """
        if self.decoder is None:
            raise ValueError("the network has no decoder: add one with `semraft train files-segmentation`")
        check_inputs(images, images, 1, None)
        height, width = images.shape[-2:]
        padded = _prepared(images)
        return self._decode(self.features(padded), padded)[..., :height, :width]

    def _decode(self, features: Float[Tensor, "B C h w"], images: Float[Tensor, "B 3 P Q"]) -> Tensor:
        inputs = (features, images) if isinstance(self.decoder, UNetDecoder) else (features,)
        logits: Tensor = required(self.decoder)(*inputs)
        return logits

    def _check_range(self, image: Tensor) -> None:
        """Reject images in -1..1, and warn on the first call about images in 0..1, which may be merely dark.

        The check waits for the device, so on a GPU only the first call is checked.
        """
        is_due = image.device.type == "cpu" or (image.is_cuda and not self._has_checked_range)
        if torch.compiler.is_compiling() or type(image) is not Tensor or not is_due:
            return
        found = normalized_range(image)
        if found == "-1..1":
            raise ValueError(describe_range("image1", found))
        if found and not self._has_checked_range:
            warn(describe_range("image1", found))
        self._has_checked_range = True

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
        checkpoint_ends = partial(maybe_checkpoint, self, again != "nothing")
        checkpoint_update = partial(maybe_checkpoint, self, again == "everything")
        context = checkpoint_ends(self.context_encoder, image1)
        if self.label_conditioning is not None:
            context = context + self.label_conditioning(*classes)
        hidden, context = context.split(self.update_block.channels, dim=1)
        hidden, constants = torch.tanh(hidden), self.update_block.prepare(F.relu(context))
        mask_kernels = {} if self.mask_head is None else prepare_all(self.mask_head, hidden)
        cells = cell_positions(features1)
        flow = in_fast_format(torch.zeros_like(cells) if flow_init is None else flow_init.to(cells.dtype))

        def refine(hidden: Tensor, flow: Tensor) -> tuple[Tensor, Tensor]:
            hidden, change = self.update_block(hidden, constants, lookup(cells + flow), flow)
            return hidden, flow + change

        for updates_left in reversed(range(num_updates)):
            # Detach the flow: no gradient through the lookup coordinates (as in RAFT).
            hidden, flow = checkpoint_update(refine, hidden, flow.detach())
            if keep in ("all", num_updates - updates_left) or updates_left == 0:
                values = STRIDE * flow
                if updates_left == 0 and isinstance(self.occlusion_head, OcclusionHead):
                    values = torch.cat([values, self.occlusion_head(hidden).to(flow.dtype)], dim=1)
                yield checkpoint_ends(self.upsample, values, hidden, mask_kernels)

    @torch.no_grad()
    def backward_flow(
        self,
        image2: Float[Tensor, "B 3 H W"],
        prediction: Prediction,
        num_updates: int,
        labels1: Int64[Tensor, "B H W"] | None = None,
        labels2: Int64[Tensor, "B H W"] | None = None,
        flow_init: Float[Tensor, "B 2 h w"] | None = None,
        image1: Float[Tensor, "B 3 H W"] | None = None,
    ) -> Float[Tensor, "B 2 H W"]:
        """Predict the final flow from image2 to image1 without gradients, given the forward `prediction`.

        The result equals a forward pass with the frames swapped. The features are reused from `prediction`,
        so only the context of frame 2 is encoded and `image1` is not read.
        """
        height, width = image2.shape[-2:]
        features1 = required(prediction.features1).detach()
        features2 = required(prediction.features2).detach()
        classes = self.classes(prediction, labels1, labels2)[::-1]
        (pixels,) = self.refinements(
            _prepared(image2), features2, features1, classes, num_updates, flow_init, "last", "nothing"
        )
        return pixels[:, :2, :height, :width]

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
        return upsample_convex(cells, self.mask_head(hidden, kernels))

    def classes(
        self,
        prediction: Prediction,
        labels1: Int64[Tensor, "B H W"] | None,
        labels2: Int64[Tensor, "B H W"] | None,
    ) -> list[Float[Tensor, "B K h w"]]:
        """Return the class maps of both frames for the context, or an empty list without conditioning.

        Raises:
            ValueError: The network is conditioned on ground-truth labels, and none were given.
        """
        if self.conditioning == "none":
            return []
        if self.conditioning == "decoder":
            decoded = prediction.segmentation1, prediction.segmentation2
            return [classes_of_logits(logits) for logits in decoded if logits is not None]
        if labels1 is None or labels2 is None:
            raise ValueError(
                "the network is conditioned on ground-truth labels "
                f"({option('model.conditioning', 'truth')}) and needs them for both frames: use data with "
                f"labels, or train with {option('model.conditioning', 'decoder')}"
            )
        return [classes_of_labels(labels1), classes_of_labels(labels2)]

    @property
    def heads(self) -> tuple[Head, ...]:
        """The names of the network's heads."""
        return heads_of(name for name, _ in self.named_parameters())

    def add_heads(self, heads: Sequence[Head], seed: int, backbone: Backbone | None = None) -> "RAFT":
        """Add the given heads if they are missing, with initial weights determined by `seed`."""
        widths = self.update_block.channels[0], self.feature_encoder.project.out_channels
        for head in heads:
            if head not in self.heads:
                part = "decoder" if head in DECODERS else "occlusion_head"
                setattr(self, part, make_head(head, *widths, seed, backbone))
        return self

    def drop_heads(self) -> "RAFT":
        """Remove the heads. Raise a ValueError if the flow depends on one of them."""
        if self.conditioning == "decoder":
            raise ValueError("the decoder cannot be dropped, because the flow is conditioned on its classes")
        self.decoder = None
        self.occlusion_head = None
        self.untrained_heads = ()
        return self

    @property
    def backbone(self) -> Backbone | None:
        """The decoder's pretrained backbone, if it has one."""
        return self.decoder.backbone if isinstance(self.decoder, UNetDecoder) else None

    @property
    def conditioning(self) -> Conditioning:
        """The source of the classes that the context is conditioned on."""
        return "none" if self.label_conditioning is None else self.label_conditioning.conditioning

    def condition_on(self, conditioning: Conditioning) -> "RAFT":
        """Add class conditioning if it is missing. The new layer is zero, so the flow does not change."""
        if conditioning not in ("none", self.conditioning):
            self.label_conditioning = LabelConditioning(conditioning, sum(self.update_block.channels))
        return self

    def train_heads(self, fields: Collection[str]) -> None:
        """Enable gradients only for the heads that fill one of these fields of a prediction.

        In distributed training, the processes would otherwise wait for the gradients of a head without a
        loss.
        """
        for head, gives in ((self.occlusion_head, "occlusion"), (self.decoder, "segmentation1")):
            if head is not None:
                head.requires_grad_(gives in fields)
        if self.backbone is not None:
            self.backbone.requires_grad_(False)

    def optional_parameters(self) -> list[nn.Parameter]:
        """Return the trainable parameters of the heads and of the class conditioning."""
        added = (self.occlusion_head, self.decoder, self.label_conditioning)
        parameters = (parameter for part in added if part is not None for parameter in part.parameters())
        return [parameter for parameter in parameters if parameter.requires_grad]


def _prepared(image: Float[Tensor, "B 3 H W"]) -> Float[Tensor, "B 3 P Q"]:
    """Scale an image to -1..1 and pad it to a multiple of 8 for the encoders."""
    return in_fast_format(pad_to_multiple(2 * (image / 255) - 1, STRIDE))


def check_inputs(image1: Tensor, image2: Tensor, num_updates: int, flow_init: Tensor | None) -> None:
    for name, image in (("image1", image1), ("image2", image2)):
        if not isinstance(image, Tensor) or image.ndim != 4 or image.shape[1] != 3:
            found = f"{type(image).__name__} of shape {tuple(getattr(image, 'shape', ()))}"
            raise ValueError(f"{name}: expected a tensor (B, 3, H, W), got {found}")
    check_call(image1, image2, num_updates)
    height, width = image1.shape[-2:]
    if min(height, width) < MIN_SIZE_PX:
        raise ValueError(
            f"images are {height} x {width} px, but the minimum is {MIN_SIZE_PX} x {MIN_SIZE_PX}: resize them"
        )
    cells = (image1.shape[0], 2, -(-height // STRIDE), -(-width // STRIDE))
    if flow_init is not None and flow_init.shape != cells:
        raise ValueError(
            f"flow_init is {tuple(flow_init.shape)}, expected {cells} (1/8 of the image size, rounded up)"
        )


def cell_positions(features: Float[Tensor, "B C h w"]) -> Float[Tensor, "B 2 h w"]:
    """Return the integer coordinates (x, y) of every location of a feature map."""
    batch, _, height, width = features.shape
    y = torch.arange(height, device=features.device, dtype=features.dtype)
    x = torch.arange(width, device=features.device, dtype=features.dtype)
    return torch.stack(torch.meshgrid(x, y, indexing="xy")).expand(batch, -1, -1, -1)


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


ARCHITECTURES: dict[str, Callable[..., RAFT]] = {"large": raft_large, "small": raft_small, "tiny": raft_tiny}
