"""The one place where heads are attached to a flow network, trained and removed."""

from collections.abc import Collection, Sequence

from jaxtyping import Float, Real
from torch import Tensor, nn

from semraft.config import DECODERS, HEADS, Head
from semraft.models.backbone import Backbone
from semraft.models.decoder import UNetDecoder
from semraft.models.heads import OcclusionHead, SegmentationDecoder, given_by, heads_of, make_head
from semraft.models.network import FlowNetwork, move_to_network
from semraft.models.occlusion_head import WarpOcclusionHead
from semraft.ops.class_lists import COMMON_LIST
from semraft.sample import ClassList, Prediction, required
from semraft.system.notices import option

_HEAD_CLASSES = (OcclusionHead, WarpOcclusionHead, SegmentationDecoder, UNetDecoder)


def _attribute_of(head: Head) -> str:
    return "decoder" if head in DECODERS else "occlusion_head"


class NetworkWithHeads(FlowNetwork):
    """A flow network to which semraft can add heads."""

    _added_heads: tuple[Head, ...] = ()

    def __init__(self, arch: str) -> None:
        super().__init__(arch)
        self.occlusion_head: OcclusionHead | WarpOcclusionHead | None = None
        self.decoder: SegmentationDecoder | UNetDecoder | None = None

    @property
    def heads(self) -> tuple[Head, ...]:
        """The names of the network's heads."""
        head_names = heads_of(name for name, _ in self.named_parameters())
        replaced = {_attribute_of(head): head for head in self._added_heads if self._is_replaced(head)}
        return tuple(replaced.get(_attribute_of(head), head) for head in head_names)

    def _is_replaced(self, head: Head) -> bool:
        """Return whether a program has put its own module, such as a wrapper, in the place of a head."""
        part = self._modules.get(_attribute_of(head))
        return head in self._added_heads and part is not None and not isinstance(part, _HEAD_CLASSES)

    def _find_head(self, head: Head, kind: type[nn.Module]) -> nn.Module | None:
        """Return the module that takes a head's arguments: one of the head's class, or its replacement."""
        part = self._modules.get(_attribute_of(head))
        return part if isinstance(part, kind) or self._is_replaced(head) else None

    def add_heads[Network: NetworkWithHeads](
        self: Network, heads: Sequence[Head], seed: int, backbone: Backbone | None = None
    ) -> Network:
        """Add the given heads if they are missing, with initial weights determined by `seed`.

        A new head is on the network's device. Add it before you create the optimizer.

        Raises:
            ValueError: A name is unknown, or the network does not offer what a head reads.
        """
        for head in heads:
            if head not in HEADS:
                raise ValueError(f"heads is {heads!r}: expected a list of names from {', '.join(HEADS)}")
            if head not in self.heads:
                setattr(
                    self, _attribute_of(head), move_to_network(self._make_head(head, seed, backbone), self)
                )
                others = (other for other in self._added_heads if _attribute_of(other) != _attribute_of(head))
                self._added_heads = (*others, head)
        return self

    def drop_heads[Network: NetworkWithHeads](self: Network) -> Network:
        """Remove the heads. Raise a ValueError if the flow depends on one of them."""
        if self.conditioning == "decoder":
            raise ValueError("the decoder cannot be dropped, because the flow is conditioned on its classes")
        self.decoder = None
        self.occlusion_head = None
        self.untrained_heads = ()
        self._added_heads = ()
        return self

    def train_heads(self, fields: Collection[str]) -> None:
        """Freeze the heads that fill none of these fields of a prediction.

        In distributed training, the processes would otherwise wait for the gradients of a head without a
        loss.
        """
        for head in self.heads:
            if given_by([head]).isdisjoint(fields):
                self._head_module(head).requires_grad_(False)

    def _head_module(self, head: Head) -> nn.Module:
        return self.get_submodule(_attribute_of(head))

    @property
    def class_list(self) -> ClassList:
        # A program may attach a decoder of its own class.
        return () if self.decoder is None else getattr(self.decoder, "class_list", COMMON_LIST)

    @property
    def backbone(self) -> Backbone | None:
        """The decoder's pretrained backbone, if it has one."""
        return self.decoder.backbone if isinstance(self.decoder, UNetDecoder) else None

    def segment(self, images: Real[Tensor, "B 3 H W"]) -> Float[Tensor, "B K H W"]:
        """Predict the class logits of RGB images in 0..255."""
        raise NotImplementedError

    def _feature_channels(self) -> int:
        """Return the number of channels of the features that a decoder reads, or 0 if there are none."""
        return 0

    def _state_channels(self) -> tuple[int, int] | None:
        """Return the widths of the hidden state and of the context, in a family that lets others use them.

        Its `refine` applies the head `occlusion` to the first, and adds `label_conditioning` to both.
        """
        return None

    def _make_head(self, head: Head, seed: int, backbone: Backbone | None) -> nn.Module:
        """Create a head for the widths of the network's hidden state and features."""
        hidden_channels, _ = self._state_channels() or (0, 0)
        if head == "occlusion" and not hidden_channels:
            raise ValueError(
                f"network {self.arch!r} has no hidden state for the head occlusion: use "
                f"{option('model.heads', 'warp-occlusion')}"
            )
        feature_channels = self._feature_channels() if head in DECODERS else 0
        return make_head(head, hidden_channels, feature_channels, seed, backbone)

    def _decode(self, features: Float[Tensor, "B C h w"], images: Float[Tensor, "B 3 P Q"]) -> Tensor:
        reads_images = self._find_head("segmentation", UNetDecoder) is not None
        inputs = (features, images) if reads_images else (features,)
        logits: Tensor = required(self.decoder)(*inputs)
        return logits

    def _add_warp_occlusion(self, prediction: Prediction, image1: Tensor, image2: Tensor) -> None:
        """Fill in the occlusion of a prediction, if the network has the head `warp-occlusion`."""
        head = self._find_head("warp-occlusion", WarpOcclusionHead)
        if head is not None:
            prediction.occlusion = head(image1.detach(), image2.detach(), prediction.flow.detach())
