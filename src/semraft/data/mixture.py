"""The sampling order, which assigns a dataset of the mixture and a pair to each training sample.

Sample n depends only on the run's seed and on n, so samples can be computed in any order.
"""

from collections.abc import Sequence
from functools import lru_cache

import numpy as np
from jaxtyping import Int64

BLOCK = 100
"""The number of consecutive samples within which the proportions of a mixture are exact."""
# These values end a seed sequence, so that each kind of random choice has a separate generator. The generator
# of a sample is seeded with (seed, sample number), which NumPy pads with zeros.
PAIR_ORDER, MIXTURE_ORDER, REPLACEMENT = 1, 2, 3


def sample_address(
    number: int, seed: int, lengths: Sequence[int], weights: Sequence[float]
) -> tuple[int, int]:
    """Return the index of the dataset and the index of the pair for training sample `number`.

    Every `BLOCK` samples contain each dataset in its exact proportion (largest remainder method), in random
    order. All pairs of a dataset are used once, in random order, before any pair is repeated.

    Args:
        lengths: The number of pairs of each dataset.
        weights: The relative weight of each dataset.
    """
    block, place = divmod(number, BLOCK)
    order = _block_order(seed, block, block_shares(tuple(weights)))
    dataset = int(order[place])
    used = block * int((order == dataset).sum()) + int((order[:place] == dataset).sum())
    epoch, position = divmod(used, lengths[dataset])
    return dataset, int(_pair_order(seed, dataset, epoch, lengths[dataset])[position])


@lru_cache(maxsize=64)
def block_shares(weights: tuple[float, ...]) -> tuple[int, ...]:
    """Divide the samples of a block among the datasets by the largest remainder method.

    Raises:
        ValueError: A weight is too small to give one sample.
    """
    exact = BLOCK * np.array(weights) / np.sum(weights)
    shares = np.floor(exact).astype(int)
    shares[np.argsort(shares - exact, kind="stable")[: BLOCK - shares.sum()]] += 1
    if shares.min() < 1:
        weight = weights[int(shares.argmin())]
        raise ValueError(
            f"the weight {weight} in {weights} gives less than one sample in {BLOCK}: increase or remove it"
        )
    return tuple(shares.tolist())


@lru_cache(maxsize=64)
def _block_order(seed: int, block: int, shares: tuple[int, ...]) -> Int64[np.ndarray, " N"]:
    order = np.repeat(np.arange(len(shares)), shares)
    return np.random.default_rng([seed, block, 0, MIXTURE_ORDER]).permutation(order)


@lru_cache(maxsize=64)
def _pair_order(seed: int, dataset: int, epoch: int, length: int) -> Int64[np.ndarray, " N"]:
    return np.random.default_rng([seed, dataset, epoch, PAIR_ORDER]).permutation(length)
