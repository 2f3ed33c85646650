"""A loss for the segmentation decoder: `--plugin focal_loss.py --loss.terms focal:1`."""

from torch.nn import functional as F

import semraft


def focal(inputs, *, gamma: float = 2.0):
    """Cross-entropy with less weight on the pixels that are already right."""
    logits = inputs.prediction.segmentation1.float()
    entropy = F.cross_entropy(logits, inputs.labels1, ignore_index=255, reduction="none")
    return ((1 - (-entropy).exp()) ** gamma * entropy).mean()


TERMS = {"focal": semraft.Term(values=focal, needs=("labels1",), heads=("segmentation1",), acts_on="heads")}
