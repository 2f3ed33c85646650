"""Time two choices for half precision against their alternatives, which compute the same flow.

The split flow has six channels, so the ConvGRU of RAFT large reads 260. Tensor cores work on multiples of 8.
torch's instance norm returns contiguous tensors, although the convolutions around it are channels_last.
The alternatives are 264 channels, and a feature encoder that is all contiguous or all channels_last.
"""

import copy
from collections.abc import Iterator
from contextlib import nullcontext
from functools import partial
from typing import Any
from unittest.mock import patch

import torch
from benchmarks.tools.gpu_check.setting import Row, Setting, guarded, in_turn, peak_mb, that_run
from benchmarks.tools.gpu_check.speed import CASES, SMALL_CASES, Case, pair_of_images, work_of
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.models.fast import update as fast_update
from semraft.models.fast.encoder import FastEncoder
from semraft.models.fast.update import GateConstants
from semraft.models.layouts import build_empty_model
from semraft.models.raft import RAFT
from semraft.models.running.precision import choose_precision
from semraft.ops.kernels import conv2d
from semraft.ops.kernels.backends import autocast, cudnn_benchmark

DEFAULT = "default"


class PaddedRAFT(RAFT):
    """A RAFT whose ConvGRUs fill their inputs and weights with zeros up to a multiple of 8 channels."""

    def _for_iterations(self, layer: nn.Module | None, context: Tensor) -> Any:
        if layer is not self.update_block:
            return super()._for_iterations(layer, context)
        prepared = layer.prepare(context)
        missing = -prepared.units[0].gates.weight.shape[1] % 8
        zeros = conv2d.in_fast_format(torch.zeros_like(prepared.units[0].gates_share[:, :missing]))
        prepared = prepared._replace(units=[pad_weights(unit, context) for unit in prepared.units])

        def update(*inputs: Tensor) -> Any:
            with patch.object(fast_update, "run_gru", partial(run_padded_gru, zeros)):
                return layer(*inputs, prepared=prepared)

        return update


def pad_weights(constants: GateConstants, context: Tensor) -> GateConstants:
    missing = -constants.gates.weight.shape[1] % 8
    gates, candidate = (
        conv2d.prepare(F.pad(kernel.weight, (0, 0, 0, 0, 0, missing)), None, context)
        for kernel in (constants.gates, constants.candidate)
    )
    return constants._replace(gates=gates, candidate=candidate)


def run_padded_gru(zeros: Tensor, hidden: Tensor, motion: Tensor, constants: GateConstants) -> Tensor:
    # The zeros join the concatenation that the default has too, so that they cost no further copy.
    gates = conv2d.convolve((hidden, motion, zeros), constants.gates) + constants.gates_share
    update, reset = torch.sigmoid(gates).chunk(2, dim=1)
    candidate = conv2d.convolve((reset * hidden, motion, zeros), constants.candidate)
    return torch.lerp(hidden, torch.tanh(candidate + constants.candidate_share), update)


class ContiguousEncoder(FastEncoder):
    """An encoder whose input and weights are contiguous, like the output of its instance norms."""

    def forward(self, image: Tensor) -> Tensor:
        with patch.object(conv2d, "fast_format", lambda _: torch.contiguous_format):
            return super().forward(image.contiguous())


class ChannelsLastNorm(nn.InstanceNorm2d):
    """An instance norm that keeps the memory format of its input."""

    def forward(self, x: Tensor) -> Tensor:
        variance, mean = torch.var_mean(x, dim=(2, 3), correction=0, keepdim=True)
        return (x - mean) * torch.rsqrt(variance.float() + self.eps).to(x.dtype)


ALTERNATIVES = {
    "ConvGRU padded to a multiple of 8 channels": ("", PaddedRAFT),
    "contiguous feature encoder": ("feature_encoder", ContiguousEncoder),
    "channels_last instance norm": ("feature_encoder", ChannelsLastNorm),
}
"""The part of the network that each alternative changes, and the class that replaces its base class there."""


def measure(setting: Setting) -> Iterator[Row]:
    precision = choose_precision("auto", setting.device) if setting.is_cuda else "bfloat16"
    for case in SMALL_CASES if setting.small else CASES[:2]:
        case_row: Row = {"work": str(case), "precision": precision}
        with cudnn_benchmark() if case.does == "training" else nullcontext():
            yield from guarded(case_row, partial(contest, case, case_row, setting))


def contest(case: Case, case_row: Row, setting: Setting) -> Iterator[Row]:
    images = pair_of_images(case, setting.device)
    flows = {name: partial(flows_of, model, case) for name, model in networks(case, setting.device).items()}
    works = {name: work_of(forward, case, case_row["precision"], images) for name, forward in flows.items()}
    works, broken = that_run(works, lambda name: {**case_row, "choice": name})
    yield from broken
    with torch.no_grad(), autocast(setting.device, case_row["precision"]):
        final = {name: flows[name](*images)[-1] for name in works}
    seconds = in_turn(works, setting, turns=6)
    for name, time_s in seconds.items():
        yield {
            **case_row,
            "choice": name,
            "ms": 1e3 * time_s,
            "default / this": seconds[DEFAULT] / time_s,
            "relative flow difference": float((final[name] - final[DEFAULT]).norm() / final[DEFAULT].norm()),
            "peak MB": peak_mb(works[name], setting),
        }


def networks(case: Case, device: torch.device) -> dict[str, RAFT]:
    """Build the default network and each alternative, with the same random weights."""
    torch.manual_seed(0)
    models = {DEFAULT: build_empty_model(case.arch)}
    for name, (part, kind) in ALTERNATIVES.items():
        models[name] = copy.deepcopy(models[DEFAULT])
        for layer in models[name].get_submodule(part).modules():
            if type(layer) is kind.__base__:
                layer.__class__ = kind
    return {name: model.to(device).train(case.does == "training") for name, model in models.items()}


def flows_of(model: RAFT, case: Case, image1: Tensor, image2: Tensor) -> list[Tensor]:
    return model(image1, image2, case.num_updates, keep="all" if model.training else "last").flows
