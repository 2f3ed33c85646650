"""The outputs of a segmentation decoder, one for each class of its list.

A list other than the common classes is stored among the decoder's tensors, so every format of weights has it.
"""

from collections.abc import Mapping

import msgspec
import torch
from torch import Tensor, nn

from semraft.ops.class_lists import COMMON_LIST, find_class
from semraft.sample import ClassList
from semraft.sample.classes import parse_classes

CLASS_DESCRIPTION = "decoder.class_description"


class Decoder(nn.Module):
    """The base class of the segmentation decoders. A new decoder has the common classes."""

    class_list = COMMON_LIST  # As an attribute of the class, it also serves decoders from old pickles.

    def output_layers(self) -> list[nn.Conv2d]:
        """Return the layers that have one output channel for each class."""
        raise NotImplementedError

    @torch.no_grad()
    def set_classes(self, classes: ClassList, seed: int = 0) -> None:
        """Change the classes. Outputs whose names match are kept, and the others start from random weights.

        The parameters stay the same objects, so an optimizer still refers to them.
        """
        if classes == self.class_list:
            return
        sources = [find_class(self.class_list, entry.name) for entry in classes]
        generator = torch.Generator().manual_seed(seed)
        for layer in self.output_layers():
            bound = layer.in_channels**-0.5  # This is torch's default for a 1x1 convolution.
            for parameter in layer.parameters():
                rows = torch.empty(len(classes), *parameter.shape[1:], device="cpu")
                rows = rows.uniform_(-bound, bound, generator=generator).to(parameter)
                for number, source in enumerate(sources):
                    if source is not None:
                        rows[number] = parameter[source]
                parameter.data = rows
            layer.out_channels = len(classes)
        self.class_list = classes
        content = torch.tensor(list(msgspec.json.encode(classes)), dtype=torch.uint8, device=rows.device)
        self.register_buffer("class_description", None if classes == COMMON_LIST else content)


def stored_classes(state: Mapping[str, Tensor]) -> ClassList:
    """Return the classes of the decoder in a state dict.

    Raises:
        ValueError: The stored list is corrupt.
    """
    if CLASS_DESCRIPTION not in state:
        return COMMON_LIST
    return parse_classes(bytes(state[CLASS_DESCRIPTION].flatten().byte().tolist()))
