"""The configuration of a run: every setting that training depends on, in frozen dataclasses.

This module does not import torch, which keeps `--help` fast. Each field's docstring is its help text.
"""

import dataclasses
import math
import typing
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

from semraft.config.architectures import FlowLoss
from semraft.config.data import DataConfig
from semraft.config.ranges import require, require_range
from semraft.config.term import TermConfig, parse_term
from semraft.config.values import store_plain_values
from semraft.storage.pickles import accepts_old_pickles
from semraft.system.notices import option

Precision = Literal["float32", "bfloat16", "float16"]

Recompute = Literal["auto", "nothing", "ends", "everything"]
"""The activations that are recomputed in the backward pass instead of stored. `ends` means the encoders and
the upsampling. `auto` is `ends` on a CPU, and `nothing` on a GPU as long as its free memory suffices."""

CorrelationKind = Literal["all-pairs", "on-demand", "auto"]
"""How correlations are computed. `auto` selects the method that is faster, or that fits in memory."""

KernelChoice = Literal["auto", "plain"]
"""Implementation of the correlation lookup: the device's kernels if they work, or only PyTorch operations."""

Head = Literal["occlusion", "decoder", "decoder-down", "segmentation", "warp-occlusion"]
"""The optional output heads (see `ModelConfig.heads`). A head's position determines its initial weights."""
HEADS: tuple[Head, ...] = typing.get_args(Head)
DECODERS: tuple[Head, ...] = ("segmentation", "decoder", "decoder-down")
OCCLUSION_HEADS: tuple[Head, ...] = ("warp-occlusion", "occlusion")

Encoder = Literal["features", "context"]
"""RAFT's feature encoder and its context encoder."""

EXTRA_STEPS = 100
"""As in RAFT, the learning rate schedule outlasts training by this many steps, so no rate is 0."""

Conditioning = Literal["none", "truth", "decoder"]
"""The source of the labels that are fed to the context: none, the ground truth, or the network's decoder."""

RANDOM_WEIGHTS = "random"
"""The value of `model.weights` that asks for a random start. A run records it as an empty text."""

PLUGIN_WEIGHTS = "plugin:"
"""Before the name of an architecture, this stands for the weights that its plugin loads. The name alone could
also be that of a folder."""


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, slots=True)
class ModelConfig:
    """The network and its initial weights."""

    arch: str = "auto"
    """The architecture: RAFT (large, small, or tiny for a CPU), SEA-RAFT (sea-raft-s, sea-raft-m),
    ptlflow:NAME, or a name that a --plugin defines. With --model.weights it is read from the weights, unless
    they are another library's. Without weights, `auto` is large."""
    weights: str = ""
    """Weights to start from: a name that `semraft weights` lists, such as raft-things, a file of semraft,
    RAFT, SEA-RAFT or torchvision, or the name of a plugin's pretrained network. `random` trains from
    scratch. `{seed}` in a path stands for the run's seed. Default: the weights that `semraft recipes` names
    for a fine-tuning recipe, and otherwise random."""
    batch_norm: Literal["auto", "train", "freeze"] = "auto"
    """Whether batch norm statistics are updated. `auto` freezes them if the network is pretrained. A frozen
    layer always keeps its statistics."""
    freeze: tuple[str, ...] = ()
    """The parts whose weights and statistics stay fixed: RAFT's encoders `features` and `context`, any layer
    by its name in `named_modules`, such as `decoder`, or with `flow` everything except the heads. This saves
    time and memory."""
    correlation: CorrelationKind = "auto"
    """Store the all-pairs correlation volume, or compute correlations on demand, which needs less memory for
    large frames."""
    recompute: Recompute = "auto"
    """Activations to recompute in the backward pass, which trades time for memory. `ends` means the encoders
    and the upsampling. On a CPU, `auto` is `ends`. On a GPU, it is the first of `nothing`, `ends` and
    `everything` that fits in the free memory."""
    heads: tuple[Head, ...] = ()
    """Additional output heads. `segmentation` is a U-Net that segments both frames, and `warp-occlusion`
    finds occluded pixels from the flow and its warping error."""
    conditioning: Conditioning = "none"
    """Feed the labels of both frames to the context. `truth` uses ground-truth labels, which inference then
    needs too, and `decoder` uses predicted labels. At initialization the labels have no effect."""
    backbone: str = ""
    """A frozen, pretrained image model as an additional input of the head `segmentation`: its name on Hugging
    Face, such as facebook/dinov2-small, or a folder. Checkpoints include it."""
    decoder_layer: str = ""
    """The layer that a decoder reads and trains, by its name in `named_modules`, such as `fnet`. It is for
    the networks of ptlflow and other plain modules. A wrong name lists the suitable ones."""

    @property
    def has_frozen_flow(self) -> bool:
        """Whether only the heads are trained."""
        return "flow" in self.freeze

    @property
    def has_plugin_weights(self) -> bool:
        """Whether the initial weights are those that the architecture's plugin loads."""
        return self.weights.startswith(PLUGIN_WEIGHTS)

    @property
    def automatic_batch_norm(self) -> Literal["train", "freeze"]:
        """The value that `batch_norm="auto"` stands for."""
        return "freeze" if self.weights or self.has_frozen_flow else "train"

    def __post_init__(self) -> None:
        store_plain_values(self)
        if self.arch == "auto" and not self.weights:
            object.__setattr__(self, "arch", "large")
        for kind in (DECODERS, OCCLUSION_HEADS):
            is_single = sum(head in kind for head in self.heads) <= 1
            expected = "distinct heads, with at most one decoder and one occlusion head"
            require(is_single, "model.heads", " ".join(self.heads), expected)
        if self.conditioning == "decoder":
            decodes = any(head in DECODERS for head in self.heads)
            require(decodes, "model.conditioning", "decoder", f"a decoder among {option('model.heads')}")
            expected = "only encoders, because the flow of this network depends on its decoder"
            require(not self.has_frozen_flow, "model.freeze", "flow", expected)
        has_reader = not self.backbone or "segmentation" in self.heads
        require(has_reader, "model.backbone", self.backbone, f"{option('model.heads', 'segmentation')} too")
        is_contradictory = self.has_frozen_flow and self.batch_norm == "train"
        expected = f"auto or freeze with {option('model.freeze', 'flow')}"
        require(not is_contradictory, "model.batch-norm", self.batch_norm, expected)


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, slots=True)
class LossConfig:
    """The sequence loss and the auxiliary terms that are added to it."""

    gamma: float = 0.8
    """Exponential weighting of the iterations in every loss: iteration t of N has the weight gamma^(N-t)."""
    normalize: Literal["valid", "all"] = "valid"
    """Average the flow loss over the valid pixels, or over all pixels as the official RAFT code does."""
    max_flow_px: float = 400.0
    """Exclude pixels from training if their ground-truth flow has at least this magnitude."""
    occluded: Literal["keep", "leave-out"] = "keep"
    """Whether the flow loss includes pixels that are occluded in frame 2. `leave-out` needs ground-truth
    occlusion, or KITTI's `flow_noc`. Auxiliary terms are not affected, because they have separate masks."""
    terms: tuple[TermConfig, ...] = ()
    """Auxiliary loss terms, for example `semantic-v1:1,normalize=valid census:share=0.4,where=things`.
    They replace the terms of the recipe."""
    combine: Literal["sum", "gate", "project"] = "sum"
    """What to do with a term's gradient when it opposes the flow loss's gradient: `sum` keeps it, `gate`
    drops it, and `project` keeps only its orthogonal component."""
    share_cap: float = 0.0
    """Maximum ratio of a term's gradient norm to the flow loss's at any step. 0 disables the limit."""
    flow: Literal["auto", FlowLoss] = "auto"
    """The supervised loss: RAFT's `l1`, or SEA-RAFT's `laplace-mixture`, which also trains an uncertainty.
    `auto` is the mixture if the network predicts one."""

    @property
    def has_surgery(self) -> bool:
        """Whether the terms' gradients are modified, so that one backward pass of the total is not enough."""
        return self.combine != "sum" or self.share_cap > 0

    def __post_init__(self) -> None:
        store_plain_values(self)
        terms: tuple[TermConfig | str, ...] = self.terms
        parsed = tuple(parse_term(term) if isinstance(term, str) else term for term in terms)
        object.__setattr__(self, "terms", parsed)
        require(0 < self.gamma <= 1, "loss.gamma", self.gamma, "above 0, at most 1")
        require(self.max_flow_px > 0, "loss.max-flow-px", self.max_flow_px, "above 0")
        require_range(self, "loss.", 0, math.inf, "share_cap")


class Cycle(NamedTuple):
    """One cycle of the learning rate, which covers the steps after `begin` up to and including `end`."""

    begin: int
    end: int
    peak: float


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, slots=True)
class OptimConfig:
    """AdamW with a one-cycle learning rate schedule, or with several consecutive cycles."""

    steps: int = 100_000
    """Number of optimizer steps."""
    batch: int = 6
    """Batch size, summed over all processes."""
    micro_batch: int = 0
    """Pass only this many pairs through the network at a time, and accumulate their gradients. This saves
    memory and gives the result of the whole batch, unless batch norm is trained. 0 does not split the batch.
    """
    learning_rate: float = 1e-4
    """Peak learning rate of the one-cycle schedule."""
    weight_decay: float = 1e-5
    """AdamW's decoupled weight decay."""
    epsilon: float = 1e-8
    """AdamW's epsilon."""
    warm_up_frac: float = 0.05
    """Fraction of the schedule during which the learning rate rises to its peak."""
    restarts: tuple[tuple[int, float], ...] = ()
    """Additional learning rate cycles, each given as the step after which it begins and its peak, for example
    `1000 1e-4`. `semraft train --resume RUN --extend STEPS` adds one."""
    clip_norm: float = 1.0
    """Maximum gradient norm. 0 disables clipping."""
    ema: float = 0.0
    """Decay of an exponential moving average of the weights, for example 0.999. 0 disables it. The decay is
    lower in the first steps of a run from scratch. Validation and checkpoints use the averaged weights, which
    in a short fine-tuning run retain more of the initial weights."""
    head_lr: float = 0.0
    """Peak learning rate of the heads, which follows the same schedule. New heads need a higher rate than a
    pretrained network. 0 gives them --optim.learning-rate."""
    head_optimizer: Literal["adamw", "muon"] = "adamw"
    """The optimizer of the heads' hidden layers. With Muon, a new head learns rare classes much sooner."""

    def __post_init__(self) -> None:
        store_plain_values(self)
        require_range(self, "optim.", 1, math.inf, "steps", "batch")
        require_range(self, "optim.", 0, math.inf, "micro_batch", "head_lr")
        require_range(self, "optim.", 0, math.inf, "learning_rate", "weight_decay", "epsilon", "clip_norm")
        require_range(self, "optim.", 0, 1, "warm_up_frac")
        require(self.learning_rate > 0, "optim.learning-rate", self.learning_rate, "above 0")
        require(0 <= self.ema < 1, "optim.ema", self.ema, "0 or more, below 1")
        rises = all(cycle.begin < cycle.end and 0 < cycle.peak < math.inf for cycle in self.cycles)
        told = " ".join(f"{step} {peak:g}" for step, peak in self.restarts)
        require(
            rises, "optim.restarts", told, f"increasing steps below {self.steps}, each with a positive rate"
        )

    @property
    def cycles(self) -> tuple[Cycle, ...]:
        """The cycles of the learning rate schedule. There is one unless `restarts` adds more."""
        begins = ((0, self.learning_rate), *self.restarts)
        ends = (*(begin for begin, _ in self.restarts), self.steps)
        return tuple(Cycle(begin, end, peak) for (begin, peak), end in zip(begins, ends, strict=True))

    def cycle_at(self, step: int) -> Cycle:
        """Return the cycle that contains the zero-based optimizer step `step`."""
        return next(cycle for cycle in reversed(self.cycles) if cycle.begin <= step)

    def ends_cycle(self, step: int) -> bool:
        """Return whether a learning rate cycle ends at `step`. The network is usually most accurate there."""
        return any(cycle.end == step for cycle in self.cycles)

    def rate_at(self, step: int) -> float:
        """Return the learning rate of the zero-based step `step`, as PyTorch's linear `OneCycleLR` does.

        The rate rises from peak / 25 during `warm_up_frac` of the cycle. It then falls toward peak / 250 000,
        which it would reach `EXTRA_STEPS` after the cycle's end. A cycle of 250 steps therefore ends at 30 %
        of its peak, and a cycle of 6000 steps at 2 %.
        """
        begin, end, peak = self.cycle_at(step)
        step, total = step - begin, end - begin + EXTRA_STEPS
        top = self.warm_up_frac * total - 1
        first, last = peak / 25, peak / 25e4
        if step <= top and top > 0:
            return first + (peak - first) * step / top
        return peak + (last - peak) * (step - top) / (total - 1 - top)

    def extended(self, steps: int, peak: float | None = None) -> OptimConfig:
        """Return the configuration with `steps` more steps, which form a new learning rate cycle.

        A new cycle (a warm restart, Loshchilov and Hutter 2017) leaves the rates of all earlier steps
        unchanged, which stretching the schedule would not. `peak` defaults to the previous cycle's peak. A
        lower peak disturbs the learned weights less.
        """
        restart = (self.steps, self.cycles[-1].peak if peak is None else peak)
        return dataclasses.replace(self, steps=self.steps + steps, restarts=(*self.restarts, restart))


class _WithOrigin:
    """Holds the result of `origin_of`. It is not a field, so it is neither compared nor stored."""

    __slots__ = ("_origin",)


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, slots=True)
class RunConfig(_WithOrigin):
    """The complete configuration of one training run."""

    recipe: str = "custom"
    """The name of the recipe that this configuration is based on."""
    seed: int = 0
    """Seed for the initial weights, the sample order and the augmentation."""
    output: str = ""
    """The run directory. Default: runs/RECIPE-seedSEED."""
    data: DataConfig = field(default_factory=DataConfig)
    """The training and validation data."""
    model: ModelConfig = field(default_factory=ModelConfig)
    """The network and its initial weights."""
    loss: LossConfig = field(default_factory=LossConfig)
    """The loss functions."""
    optim: OptimConfig = field(default_factory=OptimConfig)
    """The optimizer and its schedule."""
    num_updates: int = 12
    """Number of flow update iterations in training."""
    validation_updates: int = 24
    """Number of flow update iterations in validation."""
    precision: Literal["auto", "float32", "bfloat16", "float16"] = "auto"
    """Precision of the network's computations. `auto` is bfloat16 if the hardware supports it. Otherwise it
    is float16 on a GPU and float32 on a CPU."""
    tracker: Literal["tensorboard", "clearml"] = "tensorboard"
    """The experiment tracker. metrics.jsonl and TensorBoard logs are always written, and `clearml` adds
    ClearML."""
    clearml_project: str = "semraft"
    """The ClearML project of the run's task, with `--tracker clearml`. Use `/` for a subproject."""
    device: str = "auto"
    """`auto`, `cpu`, `cuda` or `cuda:1`. `auto` stops with an error if a GPU is present but unusable."""
    kernels: KernelChoice = "auto"
    """How to compute: `auto` uses Triton kernels on a GPU if they pass a check, and Numba kernels on
    a CPU. `plain` uses only PyTorch operations."""
    deterministic: bool = False
    """Use deterministic algorithms on a GPU, so that a repeated or resumed run is bit-identical. This is
    slower. Runs on a CPU do not need it."""
    log_every: int = 100
    """Number of steps between logs of the training metrics."""
    validate_every: int = 5000
    """Number of steps between validations. Each validation is followed by a checkpoint."""
    validate_start: bool = True
    """Validate the initial weights before the first step, to detect a run that makes them worse. Disable this
    to save time when many runs start from the same weights."""
    health_every: int = 0
    """Number of steps between lines of health.jsonl. 0 selects 60 steps for each auxiliary loss term, or 300
    if the step is compiled."""
    checkpoint_every: int = 1000
    """Number of steps between updates of checkpoints/last.pt."""
    altered: tuple[str, ...] = ()
    """Faults and bugs to inject into training for experiments. Leave this empty in a normal run."""
    when_worse: Literal["go-on", "stop", "lower-rate", "drop-term"] = "go-on"
    """What to do when a run goes wrong. `go-on` only reports it, and `stop` ends the run. `lower-rate` rolls
    back to the last healthy checkpoint and halves the learning rate. `drop-term` rolls back and removes the
    loss term that caused the problem, or halves the rate if no term did. A run of more than 180 steps acts
    only on a certain fault, or on a divergence that two validations show."""
    saved_pairs: int = 8
    """Number of validation pairs whose images and flow the last validation saves for the report."""
    compile: Literal["never", "auto", "always"] = "never"
    """Whether to compile the training step, and on a GPU to replay it as a CUDA graph. `auto` does so on a
    GPU if enough steps remain to repay the compilation."""
    start_step: int = 0
    """Continue the schedule after this step, which the initial weights have reached in another run. The
    learning rate, the batches, the terms' schedules and the validations go on from there. The optimizer's
    moments are estimated before the first update."""

    def __post_init__(self) -> None:
        store_plain_values(self)
        every = ("log_every", "validate_every", "checkpoint_every")
        require_range(self, "", 1, math.inf, "num_updates", "validation_updates", *every)
        require_range(self, "", 0, math.inf, "health_every", "saved_pairs", "start_step")
        adds_atomically = self.model.correlation == "on-demand" and self.device != "cpu"
        expected = f"all-pairs or auto with {option('deterministic')}, except with {option('device', 'cpu')}"
        require(not (self.deterministic and adds_atomically), "model.correlation", "on-demand", expected)
        require(bool(self.clearml_project.strip()), "clearml-project", self.clearml_project, "a name")
        require(0 <= self.seed < 2**63, "seed", self.seed, "0 or more, below 2^63")
