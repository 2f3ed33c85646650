"""The configuration of a run: everything that a training depends on, in frozen dataclasses.

Nothing here imports torch, so that `--help` is quick. The docstring under a field is its help text.
"""

import dataclasses
import json
import math
import typing
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal, NamedTuple, TypeVar

from semraft.config.data import DataConfig, require, require_range
from semraft.config.earlier_versions import read_upgraded
from semraft.config.term import TermConfig, parse_term
from semraft.storage.records import validate_schema

Precision = Literal["float32", "bfloat16", "float16"]

Recompute = Literal["auto", "nothing", "ends", "everything"]
"""Activations that training does not keep: none, those of both ends (encoders, upsampling), all of them.
`auto`: on the CPU those of both ends; on a GPU none while its free memory suffices."""

CorrelationKind = Literal["all-pairs", "on-demand", "auto"]
"""Source of correlation windows; `auto` takes what is faster, or fits, for the size at hand."""

KernelChoice = Literal["auto", "plain"]
"""Implementation of the correlation lookup: the device's kernels if they work, or only PyTorch operations."""

Head = Literal["occlusion", "decoder", "decoder-down"]
"""Heads beside flow: occlusion, and classes decoded at 1/8 or from two stages below."""
HEADS: tuple[Head, ...] = typing.get_args(Head)

EXTRA_STEPS = 100
"""The learning rate's schedule is this much longer than the training: its last rate is not 0 (RAFT's own)."""

Conditioning = Literal["none", "truth", "decoder"]
"""Whose classes of both frames enter a network's context: nobody's, the data's, its own decoder's."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ModelConfig:
    """The network and where its weights come from."""

    arch: str = "auto"
    """The architecture: RAFT as published (large, small), a smaller RAFT for studies on a CPU (tiny), or a
    name that a --plugin defines. With --model.weights it is read from the weights, and this option only
    checks it. Without weights, `auto` is large."""
    weights: str = ""
    """Weights to start from: a name that `semraft weights` lists, such as raft-things, or a file of semraft,
    RAFT or torchvision. Default: random weights."""
    batch_norm: Literal["auto", "train", "freeze"] = "auto"
    """Batch norm statistics: `auto` learns them from scratch and freezes them with `weights`."""
    correlation: CorrelationKind = "auto"
    """Store the all-pairs volume, or compute on demand what is looked at: less memory on large frames."""
    recompute: Recompute = "auto"
    """Activations that are computed again for the gradients instead of kept: less memory, more time. `auto`:
    both ends of the network on a CPU; on a GPU nothing while its free memory suffices, then both ends, then
    everything."""
    heads: tuple[Head, ...] = ()
    """Outputs of the network beside flow: occlusion, and the classes of both frames (decoder: from features
    at 1/8; decoder-down: two stages further down and back up). The rest of it is the same without."""
    conditioning: Conditioning = "none"
    """Classes of both frames that enter the context: those of the data (truth: then also wherever the network
    is used), or those that its own decoder sees. At the first step they change nothing."""

    def __post_init__(self) -> None:
        if self.arch == "auto" and not self.weights:
            object.__setattr__(self, "arch", "large")
        both = {"decoder", "decoder-down"} <= set(self.heads) or len(set(self.heads)) < len(self.heads)
        require(not both, "model.heads", " ".join(self.heads), "each head once, and one decoder at most")
        decodes = self.conditioning != "decoder" or bool({"decoder", "decoder-down"} & set(self.heads))
        require(decodes, "model.conditioning", self.conditioning, "a decoder among --model.heads")


@dataclass(frozen=True, kw_only=True, slots=True)
class LossConfig:
    """The sequence loss and the terms added to it."""

    gamma: float = 0.8
    """Weight of refinement t of N in every sum over refinements: gamma^(N-t)."""
    normalize: Literal["valid", "all"] = "valid"
    """Divisor of the flow loss: the number of valid pixels, or that of all pixels (RAFT's own code)."""
    max_flow_px: float = 400.0
    """Ground truth at least so long is not trained on."""
    occluded: Literal["keep", "leave-out"] = "keep"
    """Whether the flow loss acts where the point seen in frame 1 is not visible in frame 2. `leave-out` needs
    data that say where that is; terms go by their own masks."""
    terms: tuple[TermConfig, ...] = ()
    """Auxiliary terms, for example `semantic-v1:0.5 signed-distance:share=0.4,where=things,ramp=200`."""
    combine: Literal["sum", "gate", "project"] = "sum"
    """The part of a term's gradient that stays where it opposes the flow loss's: all, nothing, or the part at
    right angles to it."""
    share_cap: float = 0.0
    """Largest norm of a term's gradient, at any step, in parts of the flow loss's; 0: no limit."""

    @property
    def has_surgery(self) -> bool:
        """Whether terms' gradients are limited: one backward pass of the total does not give the gradient."""
        return self.combine != "sum" or self.share_cap > 0

    def __post_init__(self) -> None:
        require(0 < self.gamma <= 1, "loss.gamma", self.gamma, "above 0, at most 1")
        require(self.max_flow_px > 0, "loss.max-flow-px", self.max_flow_px, "above 0")
        require_range(self, "loss.", 0, math.inf, "share_cap")


class Cycle(NamedTuple):
    """One rise and fall of the learning rate: from after step `begin` to step `end`."""

    begin: int
    end: int
    peak: float


@dataclass(frozen=True, kw_only=True, slots=True)
class OptimConfig:
    """AdamW under a one-cycle schedule, or several cycles one after another."""

    steps: int = 100_000
    """Optimiser steps."""
    batch: int = 6
    """Samples a step, over all processes."""
    learning_rate: float = 1e-4
    """Peak of the one-cycle schedule."""
    weight_decay: float = 1e-5
    """AdamW's decoupled weight decay."""
    epsilon: float = 1e-8
    """AdamW's epsilon."""
    warm_up_frac: float = 0.05
    """Part of the schedule spent rising to the peak."""
    restarts: tuple[tuple[int, float], ...] = ()
    """Further cycles of the learning rate: the step after which each begins, and its peak, for example `1000
    1e-4`. `semraft train --resume RUN --extend STEPS` adds one."""
    clip_norm: float = 1.0
    """Largest gradient norm; 0 turns clipping off."""
    ema: float = 0.0
    """Exponential moving average of the weights: the part of it that stays at each step, for example 0.999,
    less over the first steps from scratch; 0: no average. It is what is validated, and what a checkpoint
    gives. A short fine-tuning keeps more of the given weights in it, and of what they know."""

    def __post_init__(self) -> None:
        require_range(self, "optim.", 1, math.inf, "steps", "batch")
        require_range(self, "optim.", 0, math.inf, "learning_rate", "weight_decay", "epsilon", "clip_norm")
        require_range(self, "optim.", 0, 1, "warm_up_frac")
        require(self.learning_rate > 0, "optim.learning-rate", self.learning_rate, "above 0")
        require(0 <= self.ema < 1, "optim.ema", self.ema, "0 or more, below 1")
        rises = all(cycle.begin < cycle.end and 0 < cycle.peak < math.inf for cycle in self.cycles)
        told = " ".join(f"{step} {peak:g}" for step, peak in self.restarts)
        require(rises, "optim.restarts", told, f"rising steps below {self.steps}, each with a rate above 0")

    @property
    def cycles(self) -> tuple[Cycle, ...]:
        """The cycles of the learning rate, one without restarts."""
        begins = ((0, self.learning_rate), *self.restarts)
        ends = (*(begin for begin, _ in self.restarts), self.steps)
        return tuple(Cycle(begin, end, peak) for (begin, peak), end in zip(begins, ends, strict=True))

    def cycle_at(self, step: int) -> Cycle:
        """The cycle of optimiser step `step` (from 0)."""
        return next(cycle for cycle in reversed(self.cycles) if cycle.begin <= step)

    def ends_cycle(self, step: int) -> bool:
        """Whether a cycle is over after `step` steps: the lowest rate, where a network is at its best."""
        return any(cycle.end == step for cycle in self.cycles)

    def rate_at(self, step: int) -> float:
        """The learning rate of optimiser step `step` (from 0): linear one-cycle, as torch's OneCycleLR.

        Rises from peak / 25 over `warm_up_frac` of the cycle, then falls towards peak / 250 000, which it
        would reach EXTRA_STEPS later: a cycle of 250 steps ends at 30 % of its peak, one of 6000 at 2 %.
        """
        begin, end, peak = self.cycle_at(step)
        step, total = step - begin, end - begin + EXTRA_STEPS
        top = self.warm_up_frac * total - 1
        first, last = peak / 25, peak / 25e4
        if step <= top and top > 0:
            return first + (peak - first) * step / top
        return peak + (last - peak) * (step - top) / (total - 1 - top)

    def extended(self, steps: int, peak: float | None = None) -> "OptimConfig":
        """The same plan with `steps` further steps, which have a cycle of the learning rate of their own.

        At the planned end the rate is low. A cycle more (a warm restart, Loshchilov and Hutter 2017)
        leaves every planned step as it was, which a stretched schedule would not. Its peak is that of the
        cycle before, unless `peak` says another: a lower one costs less of what was learnt.
        """
        restart = (self.steps, self.cycles[-1].peak if peak is None else peak)
        return dataclasses.replace(self, steps=self.steps + steps, restarts=(*self.restarts, restart))


@dataclass(frozen=True, kw_only=True, slots=True)
class RunConfig:
    """One training run."""

    recipe: str = "custom"
    """The recipe this configuration was made from."""
    seed: int = 0
    """Initial weights, sample order and augmentation."""
    output: str = ""
    """The run's folder; empty: runs/RECIPE-seedSEED."""
    data: DataConfig = field(default_factory=DataConfig)
    """Data."""
    model: ModelConfig = field(default_factory=ModelConfig)
    """Network."""
    loss: LossConfig = field(default_factory=LossConfig)
    """Losses."""
    optim: OptimConfig = field(default_factory=OptimConfig)
    """Optimiser."""
    num_updates: int = 12
    """Refinements in training."""
    validation_updates: int = 24
    """Refinements in validation."""
    precision: Literal["auto", "float32", "bfloat16", "float16"] = "auto"
    """Arithmetic of the network: `auto` is bfloat16 where the hardware has it, else float32."""
    tracker: Literal["tensorboard", "clearml"] = "tensorboard"
    """Where curves go besides metrics.jsonl: TensorBoard, or ClearML as well."""
    clearml_project: str = "semraft"
    """The ClearML project of the run's task, with `--tracker clearml`. Use `/` for a subproject."""
    device: str = "auto"
    """`auto`, `cpu`, `cuda` or `cuda:1`. `auto` stops with an error if a GPU is present but unusable."""
    kernels: KernelChoice = "auto"
    """The correlation lookup: `auto` uses Triton kernels on a GPU if they pass a check, and Numba kernels on
    a CPU. `plain` uses only PyTorch operations."""
    deterministic: bool = False
    """Use deterministic algorithms on a GPU, so that a repeated or resumed run is bit-identical. This is
    slower. Runs on a CPU do not need it."""
    log_every: int = 100
    """Steps between lines of training metrics."""
    validate_every: int = 5000
    """Steps between validations, each followed by a checkpoint."""
    validate_start: bool = True
    """Validate given weights before the first step, so that a run that makes them worse is noticed; many runs
    from the same weights can do without."""
    health_every: int = 0
    """Steps between lines of health.jsonl; 0: as often as 3 per cent of the time allows."""
    checkpoint_every: int = 1000
    """Steps between updates of checkpoints/last.pt."""
    altered: tuple[str, ...] = ()
    """Alterations of the training itself by an experiment on it; no option of a user's run."""
    when_worse: Literal["go-on", "stop", "lower-rate", "drop-term"] = "go-on"
    """When a run goes wrong: print it and go on, stop, or go back to the last sound checkpoint and on from
    there with half the learning rate, or without the loss term named as cause (if none is: half the rate).
    Statistical symptoms are acted on in runs of up to 180 steps alone, which they were validated on."""
    saved_pairs: int = 8
    """Validation pairs whose pictures and flow the last validation keeps for the report."""

    def __post_init__(self) -> None:
        every = ("log_every", "validate_every", "checkpoint_every")
        require_range(self, "", 1, math.inf, "num_updates", "validation_updates", *every)
        require_range(self, "", 0, math.inf, "health_every", "saved_pairs")
        adds_atomically = self.model.correlation == "on-demand" and self.device != "cpu"
        expected = "all-pairs or auto with --deterministic, except with --device cpu"
        require(not (self.deterministic and adds_atomically), "model.correlation", "on-demand", expected)
        require(bool(self.clearml_project.strip()), "clearml-project", self.clearml_project, "a name")
        require(0 <= self.seed < 2**63, "seed", self.seed, "0 or more, below 2^63")


Part = TypeVar("Part")


def changed(config: Part, **fields: Any) -> Part:
    """A configuration with other values of some fields, those of a part in a dictionary.

    `changed(config, seed=3, data={"crop": (64, 96), "world": {"seed": 7}})`
    """
    values = {
        name: changed(getattr(config, name), **value) if isinstance(value, dict) else value
        for name, value in fields.items()
    }
    # mypy can't bound a type variable to all dataclasses.
    return dataclasses.replace(config, **values)  # type: ignore[type-var]


def with_terms(config: RunConfig, *terms: str) -> RunConfig:
    """A configuration with further loss terms, each as `parse_term` reads it."""
    return changed(config, loss={"terms": (*config.loss.terms, *map(parse_term, terms))})


def to_json(config: RunConfig) -> str:
    """A configuration as JSON text, every field named."""
    return json.dumps(dataclasses.asdict(config), indent=2) + "\n"


def flat(tree: Mapping[str, Any], prefix: str = "") -> dict[str, Any]:
    """Nested fields under the names of the command line: {"optim": {"batch": 6}} -> {"optim.batch": 6}."""
    leaves: dict[str, Any] = {}
    for name, value in tree.items():
        path = f"{prefix}{name}"
        leaves |= flat(value, f"{path}.") if isinstance(value, Mapping) else {path: value}
    return leaves


def load_config(path: Path | str) -> RunConfig:
    """Reads what `to_json` wrote.

    Raises:
        DamagedFile: A name or value that no RunConfig has.
    """
    return validate_schema(Path(path), read_upgraded(Path(path)), RunConfig)
