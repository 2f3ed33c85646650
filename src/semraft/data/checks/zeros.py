"""The refusal of flow files with many zeros. Only the user knows whether these stand for unknown flow."""

from contextlib import suppress

from semraft.data.files.flow_units import find_zeros
from semraft.sample import DamagedFile, Flow, FlowDataset, Mask, spread

MIN_ZEROS_FRAC = 0.01
"""A pair has many zeros if they exceed this fraction of its valid pixels."""
SEARCHED_PAIRS = 32
"""Number of pairs of each split, spread evenly, that are searched for zeros."""


def measure_zeros(flow: Flow, valid: Mask) -> float:
    """Return the fraction of the valid pixels whose flow is zero, or 0 if they are few."""
    zeros_frac = float((valid & find_zeros(flow, valid.shape)).sum() / max(valid.sum(), 1))
    return zeros_frac if zeros_frac > MIN_ZEROS_FRAC else 0


def ask_for_zeros(pair_id: str, zeros_frac: float) -> str:
    """Return the message on a pair whose table does not state the meaning of its zeros."""
    return (
        f"{zeros_frac:.0%} of the valid pixels of {pair_id} have a flow of exactly 0: run "
        "`semraft data describe FOLDER --zeros valid` if they do not move, or "
        "`semraft data describe FOLDER --zeros unknown`, or enter that word in the column zeros of pairs.csv"
    )


def refuse_unknown_zeros(dataset: FlowDataset) -> None:
    """Raise a ValueError if a user's flow has many zeros, and its table does not state their meaning."""
    numbers = [number for number, pair in enumerate(dataset.pairs) if pair.id in dataset._unstated_zeros]
    for number in spread(numbers, SEARCHED_PAIRS):
        zeros_frac = 0.0
        with suppress(DamagedFile):  # Its reader reports or skips it.
            sample = dataset[number]
            zeros_frac = measure_zeros(sample.flow, sample.valid)
        if zeros_frac:
            problem = ask_for_zeros(dataset.pairs[number].id, zeros_frac)
            again = ", and pack the data again" if dataset.origin else ""
            raise ValueError(f"{dataset.name} {dataset.split}: {problem}{again}")
