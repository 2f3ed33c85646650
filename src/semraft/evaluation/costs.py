"""The size of a network and its time for a pair, which a paper's table states beside the scores."""

from statistics import median
from time import perf_counter

from torch import nn

from semraft.evaluation.evaluate import Costs, Predict
from semraft.sample import FlowSample

REPEATS = 3


def measure_costs(network: nn.Module, predict: Predict, sample: FlowSample) -> Costs:
    """Time a network on one pair. The scoring cannot do so, because it batches pairs and shares the cores."""
    times_s = []
    for _ in range(1 + REPEATS):  # The first call may compile kernels.
        start_s = perf_counter()
        predict(sample)
        times_s.append(perf_counter() - start_s)
    parameters = list(network.parameters())
    height, width = sample.valid.shape
    device = "a GPU" if any(tensor.device.type != "cpu" for tensor in parameters) else "the CPU"
    conditions = (
        f"The time is the median of {REPEATS} predictions of one pair of {height} x {width} pixels on "
        f"{device}, with any post-processing, but without objects."
    )
    return Costs(
        sum(tensor.numel() for tensor in parameters), round(1000 * median(times_s[1:]), 1), conditions
    )
