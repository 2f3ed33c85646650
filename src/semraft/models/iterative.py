"""The base class of iterative flow networks, with the forward pass, the padding and the heads."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from typing import Any, Literal

import torch
from jaxtyping import Float, Int64, Real
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.config import Conditioning, CorrelationKind, Recompute
from semraft.config.architectures import Architecture, architecture_of
from semraft.config.run import Encoder
from semraft.models.conditioning import LabelConditioning, classes_of_labels, classes_of_logits
from semraft.models.correlation import in_full_precision
from semraft.models.encoder import STRIDE
from semraft.models.fast.encoder import ignores_batching, output_channels
from semraft.models.fast.update import upsample_convex, with_prepared
from semraft.models.inputs import (
    accepts_keywords,
    check_inputs,
    check_range,
    even_padding,
    reject_half_weights,
    size_multiple_of,
)
from semraft.models.memory import choose_recompute, maybe_checkpoint
from semraft.models.network import evaluation_mode, full_precision_of, move_to_network, reference_tensor
from semraft.models.refinement import (
    EncodedPair,
    Observations,
    Refinement,
    check_refinement,
    require_shape,
    with_padded_cells,
)
from semraft.models.with_heads import NetworkWithHeads
from semraft.ops.kernels.compiled import has_cpu_kernel
from semraft.ops.kernels.conv2d import in_fast_format
from semraft.ops.kernels.equations import is_built_in
from semraft.ops.kernels.regions import region
from semraft.ops.kernels.switch import is_tracing
from semraft.ops.mixture import expected_error
from semraft.ops.upsampling_stats import sample_logits
from semraft.sample import Prediction, required
from semraft.storage.user_code import locate, report_errors
from semraft.system.notices import option

ENCODERS = {"features": "feature_encoder", "context": "context_encoder"}
"""The layers that have a short name in `model.freeze`."""
SMALL_BATCH_PX = 40_000
"""Up to this many pixels in a batch, Python's overhead is about half of the encoder's time."""
MASK_STRIDE = 4
"""The distance between the locations of a mask that the statistics of a run sample."""


class IterativeNetwork(NetworkWithHeads):
    """The base class of networks that encode two frames at 1/8 resolution and then refine a flow.

    A subclass implements `features` and `refine`. This class checks, scales and pads the images, and owns the
    heads, so the attributes `decoder`, `occlusion_head` and `label_conditioning` are reserved.

    Args:
        arch: Name of the architecture. A plugin's network gets its name from the plugin.
        correlation: The lookup method (see `make_lookup`).
        recompute: The activations to recompute (see `memory.choose_recompute`). This attribute and
            `correlation` may be changed at any time, and affect the results only by rounding.

    Attributes:
        levels: Number of levels of the correlation pyramid, which sets the smallest size of an export.
        batches_frames: Whether both frames may be encoded as one batch, which batch norm does not allow.
        own_arch: The name that the network had before a plugin named it.
    """

    levels = 4
    batches_frames = False
    own_arch = ""
    _altered_upsampling: Callable[[Tensor, Tensor], Tensor] | None = None  # See `--altered half-softmax`.
    _altered_correlation: Callable[[Tensor], Tensor] | None = None  # See `--altered half-overflow`.

    def __init__(
        self, arch: str = "", correlation: CorrelationKind = "auto", recompute: Recompute = "nothing"
    ) -> None:
        super().__init__(arch or type(self).__name__)
        self.label_conditioning: LabelConditioning | None = None
        self.correlation = correlation
        self.recompute = recompute
        self.validation_updates = self.architecture.validation_updates

    def features(self, image: Float[Tensor, "B 3 H W"]) -> Float[Tensor, "B C h w"]:
        """Compute the matching features at 1/8 resolution of padded images in -1..1."""
        raise NotImplementedError(f"{type(self).__name__} must define features(self, image)")

    def refine(self, pair: EncodedPair) -> Iterator[Refinement]:
        """Yield the result of each iteration. A flow that precedes the first iteration may come first."""
        raise NotImplementedError(f"{type(self).__name__} must define refine(self, pair)")

    def forward(
        self,
        image1: Real[Tensor, "B 3 H W"],
        image2: Real[Tensor, "B 3 H W"],
        num_updates: int | None = None,
        flow_init: Float[Tensor, "B 2 h w"] | None = None,
        labels1: Int64[Tensor, "B H W"] | None = None,
        labels2: Int64[Tensor, "B H W"] | None = None,
        keep: Literal["all", "last"] | int = "all",
        *,
        with_heads: bool = True,
        with_decoder: bool = True,
        with_flow: bool = True,
        features: tuple[Tensor, Tensor] | None = None,
        logits: tuple[Tensor, Tensor] | None = None,
    ) -> Prediction:
        """Predict the flow from image1 to image2 after each of `num_updates` iterations.

        Args:
            image1: RGB images with values in 0..255, at least 64 x 64 pixels.
            image2: The second frames, with the same shape.
            num_updates: Number of flow update iterations. Default: 12, or 4 for SEA-RAFT.
            flow_init: Initial flow at 1/8 of the size (rounded up), in units of 8 pixels.
            labels1: Class labels of frame 1. Only a network conditioned on ground-truth labels reads them.
            labels2: Class labels of frame 2.
            keep: The iterations to upsample and return: "all", or "last", which is faster. A number, counted
                from 1, returns that iteration and the last one.
            with_heads: If False, skip the heads that the flow does not depend on.
            with_decoder: If False, skip only the decoder in that way.
            with_flow: If False, only segment the frames. The only flow of the result is then zero.
            features: The results of `encode` for both frames, if they are known.
            logits: The results of `segment` for both frames, if they are known.

        Raises:
            ValueError: The sizes differ or are too small, the images are normalized, `num_updates` is
                below 1, or required labels are missing.
        """
        num_updates = self.architecture.num_updates if num_updates is None else num_updates
        check_inputs(image1, image2, num_updates, flow_init)
        check_range(self, image1=image1, image2=image2)
        if not with_flow:
            logits1 = self.segment(image1)
            logits2 = logits1 if image2 is image1 else self.segment(image2)
            zero = torch.zeros_like(image1[:, :2])
            return Prediction(
                flows=[zero], segmentation1=logits1, segmentation2=logits2, classes=self.class_list
            )
        padded1, padded2 = self._prepare_images(image1), self._prepare_images(image2)
        recompute = choose_recompute(self.recompute, self.own_arch or self.arch, padded1, num_updates)
        encode = partial(self._checked_features, recomputes=recompute != "nothing")
        if features is not None:
            features1, features2 = features
        elif self.encodes_together(image1.device):
            features1, features2 = encode(torch.cat([padded1, padded2])).chunk(2)
        elif self._batches_small_frames(padded1):  # Unlike chunks, copies may be changed in place.
            features1, features2 = map(torch.clone, encode(torch.cat([padded1, padded2])).chunk(2))
        else:
            features1, features2 = encode(padded1), encode(padded2)
        prediction = Prediction(
            flows=[],
            features1=self._unpad_cells(features1, image1),
            features2=self._unpad_cells(features2, image1),
            classes=self.class_list,
        )
        if logits is not None:
            prediction.segmentation1, prediction.segmentation2 = logits
        elif self.decoder is not None and ((with_heads and with_decoder) or self.conditioning == "decoder"):
            decoded = self._decode(torch.cat([features1, features2]), torch.cat([padded1, padded2]))
            prediction.segmentation1, prediction.segmentation2 = self._unpad(decoded, image1).chunk(2)
        pair = EncodedPair(
            image1=padded1,
            image2=padded2,
            features1=features1,
            features2=features2,
            num_updates=num_updates,
            flow_init=flow_init,
            classes=self.classes(prediction, labels1, labels2),
            keep=keep,
            correlation=self.correlation,
            recompute=recompute,
            observations=Observations() if self._is_observed and self.training else None,
        )
        pair = with_padded_cells(pair) if size_multiple_of(self) > STRIDE else pair
        with self._reporting_errors(self.refine):
            results = self._select_kept(self.refine(pair), pair, image1)
        prediction.flows = [result.flow for result in results]
        if pair.observations is not None and pair.observations.largest_correlations:
            prediction.largest_correlations = torch.stack(pair.observations.largest_correlations)
            prediction.mask_logits = pair.observations.mask_logits
        if self.has_uncertainty:
            prediction.mixtures = [required(result.mixture) for result in results]
            prediction.uncertainty = expected_error(prediction.mixtures[-1])
        if with_heads:
            prediction.occlusion = results[-1].occlusion
            self._add_warp_occlusion(prediction, image1, image2)
        return prediction

    def _reuse_for_backward(self, prediction: Prediction, image: Tensor) -> dict[str, Any]:
        shortcuts: dict[str, Any] = {"with_heads": False}
        if size_multiple_of(self) == STRIDE or not any(self._padding(image)):  # Otherwise, they were cropped.
            shortcuts["features"] = required(prediction.features2), required(prediction.features1)
        if self.conditioning == "decoder":
            shortcuts["logits"] = required(prediction.segmentation2), required(prediction.segmentation1)
        return shortcuts if accepts_keywords(self.forward, shortcuts) else {}

    def encode(self, images: Real[Tensor, "B 3 H W"]) -> Float[Tensor, "B C h w"]:
        """Compute the features of RGB images in 0..255. In a video, two pairs can share them."""
        return self._checked_features(self._prepare_images(images))

    def encodes_together(self, device: torch.device) -> bool:
        """Return whether both frames are encoded as one batch.

        That keeps a GPU busy and makes an exported graph smaller. A CPU encodes one frame at a time, so that
        the activations fit its caches.
        """
        return self.batches_frames and (device.type != "cpu" or torch.compiler.is_exporting())

    def segment(self, images: Real[Tensor, "B 3 H W"]) -> Float[Tensor, "B K H W"]:
        """Predict the class logits of RGB images in 0..255, without any flow.

        Raises:
            ValueError: The network has no decoder, or the images are too small.
        """
        if self.decoder is None:
            raise ValueError("the network has no decoder: add one with `semraft train files-segmentation`")
        check_inputs(images, images, 1, None)
        check_range(self, images=images)
        padded = self._prepare_images(images)
        return self._unpad(self._decode(self._checked_features(padded), padded), images)

    def _batches_small_frames(self, images: Tensor) -> bool:
        """Return whether a CPU also encodes both frames as one batch, because they are small."""
        if not self.batches_frames or not has_cpu_kernel(images) or images[:, 0].numel() > SMALL_BATCH_PX:
            return False
        is_stock = type(self).__module__.startswith("semraft.") and is_built_in(self.features)
        return is_stock and ignores_batching(self.get_submodule("feature_encoder"))

    def _for_iterations(self, layer: nn.Module | None, context: Tensor) -> Any:
        """Return a function that calls a layer, and does the work that all iterations share only once."""
        return region(with_prepared(layer, context))

    def _mask_head_for(
        self, pair: EncodedPair, head: nn.Module, context: Tensor
    ) -> Callable[[Tensor], Tensor]:
        """Return a function that computes the mask of an iteration, and samples it for the statistics."""
        compute_mask = with_prepared(head, context)
        observations = pair.observations

        def compute_and_sample(hidden: Tensor) -> Tensor:
            mask: Tensor = compute_mask(hidden)
            if observations is not None:
                observations.mask_logits = sample_logits(mask, MASK_STRIDE).T
            return mask

        return compute_and_sample

    def _observe(self, pair: EncodedPair, correlation: Tensor) -> Tensor:
        """Note the largest value of an iteration's correlation for the statistics, and pass it on."""
        if self._altered_correlation is not None:
            correlation = self._altered_correlation(correlation)
        if pair.observations is not None:
            pair.observations.largest_correlations.append(region(_largest_magnitude)(correlation.detach()))
        return correlation

    def _upsample_convex(self, cells: Tensor, mask: Tensor) -> Tensor:
        """Compute `update.upsample_convex`, with its fast path."""
        return (self._altered_upsampling or upsample_convex)(cells, mask)

    def _checkpoint_end(self, pair: EncodedPair, function: Callable[..., Any], *inputs: object) -> Any:
        """Call a part before or after the iterations. `pair.recompute` may drop its activations."""
        return maybe_checkpoint(self, pair.recompute != "nothing", region(function), *inputs)

    def _checkpoint_update(self, pair: EncodedPair) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
        """Return a decorator for one iteration, which drops its activations if everything is recomputed."""
        return lambda update: partial(maybe_checkpoint, self, pair.recompute == "everything", update)

    def _padding(self, images: Tensor) -> tuple[Any, ...]:
        """Return the left, right, top and bottom padding. Whole cells are added to the right and below."""
        height, width = images.shape[-2:]
        left, _, top, _ = even_padding(height, width) if self.pads_evenly else (0, 0, 0, 0)
        multiple = size_multiple_of(self)
        return left, -width % multiple - left, top, -height % multiple - top

    def _prepare_images(self, images: Real[Tensor, "B 3 H W"]) -> Float[Tensor, "B 3 P Q"]:
        """Scale images to -1..1, and repeat their edges up to the network's multiple."""
        reject_half_weights(reference_tensor(self))
        if images.dtype == torch.float64 or not images.is_floating_point():
            images = images.to(full_precision_of(self))  # The weights decide, and not the default type.
        scaled = 2 * (images / 255) - 1
        padding = self._padding(images)
        is_padded = is_tracing() or any(padding)  # A trace may be called with another size.
        return in_fast_format(F.pad(scaled, padding, mode="replicate") if is_padded else scaled)

    def _unpad(self, values: Tensor, images: Tensor) -> Tensor:
        height, width = images.shape[-2:]
        left, _, top, _ = self._padding(images)
        return values[..., top : top + height, left : left + width]

    def _unpad_cells(self, features: Tensor, images: Tensor) -> Tensor:
        """Remove the cells that only `size_multiple` has added, because the losses do not expect them."""
        if size_multiple_of(self) == STRIDE:
            return features
        height, width = images.shape[-2:]
        return features[..., : -(-height // STRIDE), : -(-width // STRIDE)]

    def _checked_features(self, padded: Tensor, recomputes: bool = False) -> Tensor:
        batch, _, height, width = padded.shape
        with self._reporting_errors(self.features):
            features = maybe_checkpoint(self, recomputes, region(self.features), padded)
            require_shape("features", features, (batch, "C", height // STRIDE, width // STRIDE))
        return in_full_precision(features)

    def _select_kept(self, iterations: Any, pair: EncodedPair, images: Tensor) -> list[Refinement]:
        """Check what `refine` yields, and return the iterations of `pair.keep` at the size of `images`."""
        results = []
        for result in iterations:
            check_refinement(result, pair, self.has_uncertainty)
            parts: list[Any] = [
                None if part is None else self._unpad(in_full_precision(part), images) for part in result
            ]
            results.append(Refinement(*parts))
        if not results:
            raise ValueError("refine yielded nothing: yield a semraft.Refinement after each iteration")
        if len(results) < pair.num_updates:  # The network has skipped the others itself.
            return results[-1:] if pair.keep == "last" else results
        first = pair.num_updates + 1 - len(results)
        return [result for iteration, result in enumerate(results, first) if pair.keeps(iteration)]

    def _reporting_errors(self, method: object) -> AbstractContextManager[None]:
        if self.plugin is None:
            return nullcontext()
        return report_errors(locate(method), f"network {self.arch!r}", plugin_file=self.plugin["name"])

    @property
    def architecture(self) -> Architecture:
        return architecture_of(self.own_arch or self.arch)

    def _feature_channels(self) -> int:
        """Return the number of channels that `features` returns."""
        encoder = self._modules.get("feature_encoder")
        if encoder is not None and is_built_in(self.features) and (channels := output_channels(encoder)):
            return channels
        with torch.no_grad(), evaluation_mode(self):
            return IterativeNetwork.encode(self, reference_tensor(self).new_zeros(1, 3, 128, 128)).shape[1]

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
            return [classes_of_logits(logits, self.class_list) for logits in decoded if logits is not None]
        if labels1 is None or labels2 is None:
            raise ValueError(
                "the network is conditioned on ground-truth labels "
                f"({option('model.conditioning', 'truth')}) and needs them for both frames: use data with "
                f"labels, or train with {option('model.conditioning', 'decoder')}"
            )
        return [classes_of_labels(labels1), classes_of_labels(labels2)]

    @property
    def conditioning(self) -> Conditioning:
        """The source of the classes that the context is conditioned on."""
        return "none" if self.label_conditioning is None else self.label_conditioning.conditioning

    def condition_on(self, conditioning: Conditioning) -> "IterativeNetwork":
        """Add class conditioning if it is missing. The new layer is zero, so the flow does not change."""
        if conditioning not in ("none", self.conditioning):
            if (channels := self._state_channels()) is None:
                raise ValueError(
                    f"network {self.arch!r} cannot read classes: omit {option('model.conditioning')}"
                )
            self.label_conditioning = move_to_network(LabelConditioning(conditioning, sum(channels)), self)
        return self

    def freeze_encoder(self, encoder: Encoder) -> None:
        """Freeze the weights and the batch norm statistics of `feature_encoder` or `context_encoder`.

        `requires_grad_(True)`, followed by `train()`, unfreezes both.
        """
        name = ENCODERS[encoder]
        if not isinstance(part := getattr(self, name, None), nn.Module):
            raise ValueError(
                f"{option('model.freeze', encoder)} needs the module `{name}`, which network "
                f"{self.arch!r} does not have: give its encoder that name, or omit the option"
            )
        part.requires_grad_(False)
        self._keep_frozen_statistics()

    def optional_parameters(self) -> list[nn.Parameter]:
        """Return the trainable parameters of the heads and of the class conditioning."""
        if self.plugin:  # Any of its layers may be unused.
            return super().optional_parameters()
        added = (self.occlusion_head, self.decoder, self.label_conditioning)
        parameters = (parameter for part in added if part is not None for parameter in part.parameters())
        return [parameter for parameter in parameters if parameter.requires_grad]


def _largest_magnitude(values: Tensor) -> Tensor:
    return values.abs().amax()  # This is an order of magnitude faster than a norm.
