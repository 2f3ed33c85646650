"""Fingerprints of the start of a run, which reveal duplicate runs with different seeds.

In the original study, the seed did not affect the weights, the sample order or the augmentation.
"""

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import replace

from torch import Tensor

from semraft.config import OptimConfig, RunConfig
from semraft.data.loader import training_batches
from semraft.data.mixture import sample_address
from semraft.models.tensor_files import digest_of
from semraft.sample import FlowDataset

ADDRESSES = 1000
"""Number of samples whose dataset and pair enter the fingerprint `sample_order`."""
BATCHES = 3
"""Number of augmented samples that enter the fingerprint `first_batches`.

They are loaded one by one, so the fingerprint does not depend on the batch size or the number of processes.
At 1080p this takes 0.75 s on one core.
"""


def fingerprints(
    config: RunConfig,
    weights: Mapping[str, Tensor],
    datasets: Sequence[FlowDataset],
    shares: Sequence[float],
    draw_seed: int,
) -> dict[str, str]:
    """Compute digests of a run's initial weights, its sample order and its first augmented samples.

    Args:
        weights: The network's state before the first step.
        shares: The weight of each dataset in the mixture.
        draw_seed: Seed of the sample order and the augmentation.

    Raises:
        DamagedFile: One of the first samples is corrupt and may not be skipped.
    """
    lengths = [len(dataset) for dataset in datasets]
    order = [sample_address(number, draw_seed, lengths, shares) for number in range(ADDRESSES)]
    data, one_by_one = replace(config.data, workers=0), OptimConfig(steps=BATCHES, batch=1)
    first = training_batches(datasets, shares, data, draw_seed, one_by_one)
    batches = {
        f"{number} {field}": getattr(batch, field)
        for number, (batch, _) in enumerate(first)
        for field in ("image1", "image2", "flow", "valid")  # All variants read these.
    }
    return {
        "initial_weights": digest_of(weights),
        "sample_order": hashlib.sha256(repr(order).encode()).hexdigest()[:16],
        "first_batches": digest_of(batches),
    }
