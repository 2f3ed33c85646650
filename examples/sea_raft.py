"""SEA-RAFT (Wang et al., ECCV 2024) from the package ptlflow as a plugin. Install ptlflow yourself.

semraft train world-semantic-v1 --plugin sea_raft.py --model.arch sea-raft --data.crop 128 128
"""

import ptlflow
import torch
from torch import nn


class SeaRaft(nn.Module):
    """SEA-RAFT (S) with random weights. It is trained with semraft's L1 loss, not its own mixture loss."""

    def __init__(self):
        super().__init__()
        # ptlflow 0.4.2 modifies `block_dims`, which fails for its default, a tuple.
        self.network = ptlflow.get_model_reference("sea_raft_s")(block_dims=[64, 128, 256])

    def forward(self, image1, image2, num_updates):
        self.network.iters = num_updates
        images = torch.stack([image1, image2], dim=1).flip(2) / 255  # ptlflow expects BGR in 0..1.
        outputs = self.network({"images": images})
        # ptlflow returns the flow of every iteration only in training mode.
        return outputs.get("flow_preds", [outputs["flows"][:, 0]])


ARCHITECTURES = {"sea-raft": SeaRaft}
