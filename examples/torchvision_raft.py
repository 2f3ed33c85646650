"""torchvision's RAFT as a plugin. It needs images and crops of at least 128 x 128 pixels.

semraft train world-semantic-v1 --plugin torchvision_raft.py --model.arch tv-raft --data.crop 128 128
"""

from torch import nn
from torchvision.models.optical_flow import raft_small


class TorchvisionRAFT(nn.Module):
    """torchvision's RAFT small with random weights."""

    def __init__(self):
        super().__init__()
        self.raft = raft_small()

    def forward(self, image1, image2, num_updates):
        # semraft passes RGB in 0..255, and torchvision expects -1..1.
        return self.raft(image1 / 127.5 - 1, image2 / 127.5 - 1, num_updates)


ARCHITECTURES = {"tv-raft": TorchvisionRAFT}
