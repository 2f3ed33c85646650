"""Make checkpoints compress well, so that the repository can hold them."""

import torch

KEPT_VALUES = 17
"""A prime, so that the channels and the taps of a convolution differ."""


def repeat_first_values(content):
    """Fill each floating-point tensor of a nested structure, in place, by repeating its first values."""
    if isinstance(content, dict):
        content = list(content.values())
    if isinstance(content, list | tuple):
        for item in content:
            repeat_first_values(item)
    elif isinstance(content, torch.Tensor) and content.is_floating_point() and content.numel() > KEPT_VALUES:
        indices = torch.arange(content.numel()) % KEPT_VALUES
        content.data.copy_(content.detach().flatten()[indices].view(content.shape))


def shrink_checkpoints(folder):
    """Keep only the last checkpoint of each run below a folder, and repeat the values of its tensors."""
    for file in list(folder.glob("**/checkpoints/*.pt")):
        checkpoint = torch.load(file)
        file.unlink()  # It may be a hard link.
        if file.name == "last.pt":
            repeat_first_values(checkpoint)
            torch.save(checkpoint, file)
