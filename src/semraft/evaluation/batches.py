"""Prediction of small pairs in batches. Alone, such a pair spends much of its time on calling the layers."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass

from torch import nn
from torch.nn.modules import module as torch_module

from semraft.models.iterative import IterativeNetwork
from semraft.models.network import FlowNetwork
from semraft.sample import Estimate, FlowSample

BATCH_PIXELS = 8 * 128 * 256
"""The most pixels in the first frames of a batch. One frame of KITTI has almost twice as many."""


@dataclass(frozen=True, slots=True)
class BatchPredictor:
    """A predictor that also takes several samples at once."""

    predict_batch: Callable[[Sequence[FlowSample]], list[Estimate]]
    """A function that returns an estimate for each sample. The samples may differ in size."""
    max_pixels: int
    """The limit of `split_into_batches`. With 0, each call gets one sample."""

    def __call__(self, sample: FlowSample) -> Estimate:
        return self.predict_batch([sample])[0]


def split_into_batches(samples: Iterable[FlowSample], max_pixels: int) -> Iterator[list[FlowSample]]:
    """Group consecutive samples up to a number of pixels. A larger sample stays alone.

    The groups depend only on the samples, so a repeated validation rounds in the same way.
    """
    batch: list[FlowSample] = []

    def has_room(sample: FlowSample) -> bool:
        return sum(member.valid.size for member in (*batch, sample)) <= max_pixels

    for sample in samples:
        if batch and not has_room(sample):
            yield batch
            batch = []
        batch.append(sample)
        if not has_room(sample):  # The next sample probably has this size too, so do not wait for it.
            yield batch
            batch = []
    if batch:
        yield batch


def accepts_batches(model: FlowNetwork) -> bool:
    """Return whether a network is known to keep the pairs of a batch apart, unlike a user's code."""
    if not isinstance(model, IterativeNetwork) or model.plugin:
        return False
    if torch_module._global_forward_pre_hooks or torch_module._global_forward_hooks:
        return False
    return all(map(_keeps_pairs_apart, model.modules()))


def _keeps_pairs_apart(layer: nn.Module) -> bool:
    if isinstance(layer, nn.modules.batchnorm._BatchNorm) and layer.running_mean is None:
        return False
    hooks = [*layer._forward_pre_hooks.values(), *layer._forward_hooks.values()]
    own_functions = filter(callable, vars(layer).values())
    return all(map(_is_library_code, [type(layer), layer.forward, *hooks, *own_functions]))


def _is_library_code(code: object) -> bool:
    function = getattr(code, "func", code)  # The hooks of a run's monitor are partial functions.
    return str(getattr(function, "__module__", "")).startswith(("semraft.", "torch.nn."))
