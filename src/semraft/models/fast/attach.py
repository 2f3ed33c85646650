"""Give the layers of a network their fast paths.

A layer becomes an instance of its fast subclass, as in torch's parametrizations. It keeps its tensors, their
names and its hooks, and it can still be copied, pickled and replicated. A user's subclass stays as it is.
"""

from torch import nn

from semraft.models.convnext_update import ConvNeXtBlock, ConvNeXtUpdate
from semraft.models.encoder import BottleneckBlock, Encoder, ResidualBlock
from semraft.models.fast.convnext_update import FastConvNeXtUpdate
from semraft.models.fast.encoder import FastBottleneckBlock, FastEncoder, FastResidualBlock
from semraft.models.fast.update import FastMaskHead, FastMotionEncoder, FastUpdateBlock
from semraft.models.update import ConvGRU, MaskHead, MotionEncoder, UpdateBlock
from semraft.ops.kernels.conv2d import Convolution
from semraft.ops.kernels.equations import is_edited

FAST_CLASSES: dict[type[nn.Module], type[nn.Module]] = {
    Encoder: FastEncoder,
    ResidualBlock: FastResidualBlock,
    BottleneckBlock: FastBottleneckBlock,
    MotionEncoder: FastMotionEncoder,
    UpdateBlock: FastUpdateBlock,
    MaskHead: FastMaskHead,
    ConvNeXtUpdate: FastConvNeXtUpdate,
}
LAYERS = (*FAST_CLASSES, ConvGRU, ConvNeXtBlock)
"""The layers whose convolutions get kernels. The update blocks compute the last two without calling them."""


def attach_fast_paths[Module: nn.Module](module: Module) -> Module:
    """Give each of semraft's layers in a module its fast path, in place. A network does so for its parts."""
    for layer in module.modules():
        if isinstance(layer, LAYERS):
            _attach_convolutions(layer)
        # An edited `forward` may take other arguments than its fast path.
        if type(layer) in FAST_CLASSES and not is_edited(type(layer).forward):
            layer.__class__ = FAST_CLASSES[type(layer)]
    return module


def _attach_convolutions(layer: nn.Module) -> None:
    for name, child in layer.named_children():
        for index, part in enumerate(child if type(child) is nn.Sequential else [child]):
            if type(part) is nn.Conv2d and part.groups == 1:
                reads_flow = isinstance(layer, MotionEncoder) and (name, index) == ("flow", 0)
                part.__class__ = Convolution
                vars(part)["reads_parts"] = reads_flow
