"""The mutable state of a training run, and its checkpoints."""

import io
import json
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Required

import torch
from torch import Tensor, nn
from torch.nn.parallel import DistributedDataParallel

from semraft.config import DECODERS, ModelConfig, RunConfig
from semraft.distributed import process_count
from semraft.evaluation.export.private_names import portable_plugin, portable_tensors
from semraft.losses.schedules import TermWeights
from semraft.losses.terms import TERMS
from semraft.models.custom import CustomNetwork
from semraft.models.heads import is_of_head
from semraft.models.iterative import IterativeNetwork
from semraft.models.network import FlowNetwork, copy_network
from semraft.models.running.precision import choose_precision
from semraft.models.tensor_files import read_tensors
from semraft.models.trained_code import edits_of_network
from semraft.models.training_history import HISTORY
from semraft.models.weights import (
    CHECKPOINT_VERSION,
    Checkpoint,
    build_model,
    checked_checkpoint,
    resolve_arch,
    settle_batch_norm,
)
from semraft.plugins.records import used_plugins
from semraft.runs import directory
from semraft.runs.checkpoints import BEST, CHECKPOINTS, checkpoints_of
from semraft.runs.pair_scores import forget_pair_scores
from semraft.runs.schema import StepPlan
from semraft.storage.atomic import atomic_write, errors_with_path
from semraft.storage.records import Count, DamagedFile
from semraft.storage.user_code import PluginRecord
from semraft.storage.versions import LaterFormat
from semraft.system.files import link_file
from semraft.training.adamw import AdamW
from semraft.training.head_training import taught_fields
from semraft.training.optim import make_optimizer
from semraft.training.records.optimizer_groups import drop_frozen_heads, regroup_as_saved


class TrainingCheckpoint(Checkpoint, total=False):
    """The content of a training checkpoint."""

    step: Required[Count]
    optimizer: Required[dict[str, Any]]
    scaler: Required[dict[str, Any]]
    window: Required[dict[str, Any]]
    best: Required[float]
    unaveraged: dict[str, Tensor]
    measured: dict[str, Tensor]
    flow_level: Tensor
    log_variances: dict[str, Tensor]
    pulses: list[dict[str, Tensor]]


RECORDS = (
    directory.METRICS,
    directory.HEALTH,
    directory.PULSE,
    directory.FIXED_PAIRS,
    directory.SKIPPED,
    directory.WEIGHTS,
)
"""The files that are truncated to the checkpoint's step when a run is resumed."""
UNREADABLE = (DamagedFile, OSError)
"""The errors that `load_checkpoint` raises for a corrupt or unreadable file."""


@dataclass(kw_only=True, slots=True)
class TrainingState:
    """The state of a training run between two steps."""

    model: FlowNetwork
    network: nn.Module
    """The module that a step calls: the model, or its DistributedDataParallel wrapper."""
    average: FlowNetwork | None
    """The moving average of the model's weights, if the configuration enables it."""
    optimizer: AdamW
    scaler: torch.amp.GradScaler
    term_weights: TermWeights
    has_failed: Tensor
    """A flag on the device that a loss or gradient was not finite. All further updates are skipped."""
    plan: StepPlan | None = None
    """How the steps are computed. Without a plan, the model's settings apply."""
    plugins: list[PluginRecord] = field(default_factory=list)
    """The plugins whose parts the run uses."""
    can_separate_terms: bool = True
    """Whether the plugins allow one backward pass for each loss term, which some statistics need."""
    step: int = 0
    """Number of completed steps."""
    window: dict[str, Tensor] = field(default_factory=dict)
    """Sums over all processes for the current logging window, and its number of `steps`."""
    statistics: list[dict[str, Tensor]] = field(default_factory=list)
    """Statistics of the steps since the last line of pulse.jsonl."""
    best: float = float("inf")
    """The lowest validation error so far: the EPE in pixels, or a head's error with frozen flow."""
    whole: TrainingState | None = None
    """A snapshot after the last completed step, with copies of the values that an unfinished step changes."""
    buffers: tuple[Tensor, ...] = ()
    """In a snapshot, the batch norm statistics, which a forward pass changes. Empty if they are frozen."""
    _history: str = ""
    """What the weights were trained on, so that a checkpoint can be copied out of its run."""
    _edits: str = "{}"
    """The result of `edits_of_network` as JSON text."""

    @property
    def scored(self) -> FlowNetwork:
        """The network that is validated and saved: the moving average if there is one, else the model."""
        return self.average or self.model

    @property
    def has_other_code(self) -> bool:
        """Whether a step may run the code of a plugin or of another library."""
        return bool(self.plugins) or isinstance(self.model, CustomNetwork)

    @property
    def trained(self) -> list[nn.Parameter]:
        """The parameters of the model that get gradients."""
        return [parameter for parameter in self.model.parameters() if parameter.requires_grad]

    @property
    def is_compiled(self) -> bool:
        """Whether the ordinary steps are compiled, which makes the eager probes comparatively expensive."""
        return self.plan is not None and self.plan["form"] != "eager"

    def learned_tensors(self) -> list[Tensor]:
        """Return the tensors that a step changes in place, apart from the optimizer's and the scaler's."""
        tensors = [self.has_failed, self.term_weights.flow_level, *self.term_weights.log_variances.values()]
        for model in {self.model, self.scored}:
            saved = model.state_dict(keep_vars=True).values()
            tensors += [value for value in saved if isinstance(value, Tensor)]
        return tensors

    def share(self, device: torch.device) -> None:
        """Wrap the model for distributed training. All processes start from the main process's weights."""
        if process_count() > 1:
            ids = None if device.type == "cpu" else [device.index]
            self.network = DistributedDataParallel(self.model, device_ids=ids)

    def end_step(self) -> None:
        """Take a snapshot after a step. The window and the statistics may still lack its row."""
        self.whole = replace(
            self,
            term_weights=replace(self.term_weights, shares=dict(self.term_weights.shares)),
            whole=None,
            buffers=() if self.model.batch_norm_is_frozen else tuple(b.clone() for b in self.model.buffers()),
        )

    def go_back(self) -> bool:
        """Restore the snapshot of the last completed step, and return whether that was possible.

        It is not possible once the weights have been updated. A step that fails during or after the update is
        lost.
        """
        whole = self.whole
        if whole is None or whole.step != self.step:
            return False
        self.best = whole.best
        self.term_weights = whole.term_weights
        for buffer, kept in zip(self.model.buffers(), whole.buffers, strict=False):
            buffer.copy_(kept)
        return True

    def save(self, path: Path, config: RunConfig) -> None:
        """Write a checkpoint atomically, without the names of the user's folders and scenes.

        The key "model" holds the weights to use, which are the moving average if there is one. In that case
        "unaveraged" holds the optimizer's weights, which a resumed run also needs.
        """
        validated = {"validation_updates": config.validation_updates, "precision": config.precision}
        if config.model.has_frozen_flow and self.model.initial_settings:
            validated = {}
        saved = {
            "semraft": CHECKPOINT_VERSION,
            "arch": self.model.arch,
            **validated,
            **(self.model.initial_settings or {}),
            "step": self.step,
            "model": portable_tensors(self.scored.state_dict()),
            "optimizer": self.optimizer.state_dict(),
            "scaler": self.scaler.state_dict(),
            "window": self.window,
            "measured": self.term_weights.shares,
            "flow_level": self.term_weights.flow_level,
            "log_variances": {name: s.detach() for name, s in self.term_weights.log_variances.items()},
            "pulses": self.statistics,
            "best": self.best,
            "edits": self._edits,
        }
        if self.model.untrained_heads:
            saved["untrained_heads"] = list(self.model.untrained_heads)
        if self.model.predicts_mixtures:
            saved["flow_loss"] = self.model.flow_loss
        if self.plugins:
            saved["plugins"] = [portable_plugin(plugin) for plugin in self.plugins]
        if self._history:
            saved[HISTORY] = self._history
        if self.average is not None:
            saved["unaveraged"] = portable_tensors(self.model.state_dict())
        # Serialize in memory first, because torch.save hides the cause if the disk is full.
        packed = io.BytesIO()
        torch.save(saved, packed)
        with atomic_write(path) as file:
            file.write(packed.getbuffer())

    def restore(self, run: Path) -> None:
        """Restore a run's last checkpoint."""
        saved, path = load_last_checkpoint(run), run / CHECKPOINTS / "last.pt"
        try:
            self._restore(saved, run)
        except (RuntimeError, LookupError, TypeError, AttributeError, ValueError) as error:
            reason = next(iter(str(error).splitlines()), type(error).__name__)
            raise DamagedFile(path, f"does not match {run / directory.CONFIG}: {reason}") from error

    def truncate_records(self, run: Path) -> None:
        """Remove the lines of later steps from the run's records, because those steps are repeated."""
        for name in RECORDS:
            directory.forget_after(run / name, self.step)
        forget_pair_scores(run, self.step)

    def forget_terms(self, names: Iterable[str]) -> None:
        """Remove the restored state of loss terms that a rollback has dropped."""
        for name in names:
            self.term_weights.log_variances.pop(name, None)
            for ending in ("", "_log_variance", "_kept_frac"):
                self.window.pop(f"{TERMS[name].scalar}{ending}", None)

    def _order_heads(self, names: Iterable[str]) -> None:
        """Order the heads as the tensor names of a checkpoint do, because its moments are stored by position.

        That order depends on which heads the run's initial weights had.
        """
        for part in dict.fromkeys(name.split(".")[0] for name in names if is_of_head(name)):
            for model in (self.model, self.average):
                if isinstance(model, IterativeNetwork):
                    model._modules[part] = model._modules.pop(part)
        places = {weight: place for place, weight in enumerate(self.model.parameters())}
        for group in self.optimizer.param_groups:
            group["params"].sort(key=lambda weight: places.get(weight, 0))

    def _restore(self, saved: TrainingCheckpoint, run: Path) -> None:
        if self.average is not None:
            self.average.load_state_dict(saved["model"])
        self.model.load_state_dict(saved["model" if self.average is None else "unaveraged"])
        self.model.untrained_heads = tuple(saved.get("untrained_heads", ()))
        if self.model.initial_settings is None and "finish" in saved:  # The initial weights were not read.
            self.model.initial_settings = {"start": saved.get("start", "zero"), "finish": saved["finish"]}
        self.model.has_stale_mixtures = self.scored.has_stale_mixtures = saved.get("flow_loss") == "l1"
        regroup_as_saved(self.optimizer, self.model, saved["optimizer"])
        self._order_heads(saved["model"])
        self.optimizer.load_state_dict(drop_frozen_heads(self.optimizer, self.model, saved["optimizer"], run))
        for group in self.optimizer.param_groups:
            names = ("exp_avg",) if group.get("muon") else ("exp_avg", "exp_avg_sq")
            moments = self.optimizer.state
            stepped = [weight for weight in group["params"] if weight in moments]
            if any(moments[weight][name].shape != weight.shape for weight in stepped for name in names):
                raise ValueError("the optimizer's moments do not match the shapes of the parameters")
        self.scaler.load_state_dict(saved["scaler"])
        self.step, self.best = saved["step"], saved["best"]
        self.window = saved["window"]
        self.statistics = saved.get("pulses", [])
        weights = self.term_weights
        weights.shares = saved.get("measured", {})
        weights.flow_level.copy_(saved.get("flow_level", weights.flow_level))
        with torch.no_grad():
            for term, log_variance in saved.get("log_variances", {}).items():
                weights.log_variances[term].copy_(log_variance)


def resolve_config(config: RunConfig, device: torch.device) -> RunConfig:
    """Replace each `auto` of the precision and the model with its value on this device.

    Raises:
        ValueError: The device does not support the precision, or the weights cannot be read.
    """
    precision = choose_precision(config.precision, device)
    return replace(config, precision=precision, model=resolve_arch(settle_batch_norm(config.model)))


def initial_state(config: RunConfig, device: torch.device) -> TrainingState:
    """Create the state of a run before its first step. Call `TrainingState.share` for distributed training.

    Raises:
        ValueError: The initial weights do not match the configuration.
    """
    model = build_model(config.model, config.seed, taught_fields(config)).to(device)
    if config.loss.flow != "auto" and not config.model.has_frozen_flow:
        model.use_flow_loss(config.loss.flow)
    average = copy_network(model).requires_grad_(False) if config.optim.ema else None
    model._is_observed = True
    term_weights = TermWeights.initial(config.loss, device)
    return TrainingState(
        model=model,
        network=model,
        average=average,
        optimizer=make_optimizer(model, config.optim, term_weights.log_variances.values()),
        term_weights=term_weights,
        has_failed=torch.zeros((), dtype=torch.bool, device=device),
        plugins=used_plugins(config),
        _edits=json.dumps(edits_of_network(model)),
        scaler=torch.amp.GradScaler(device.type, enabled=config.precision == "float16"),
    )


def resumed_model(config: ModelConfig, run: Path) -> ModelConfig:
    """Return the settings that build a resumed run's network. Its initial weights may be gone."""
    if not config.has_frozen_flow and set(DECODERS).isdisjoint(config.heads):
        return replace(config, weights="")
    # Only the checkpoint describes the classes, a backbone and the settings of the initial weights.
    load_last_checkpoint(run)  # Its error explains how to recover from a corrupt file.
    return replace(config, weights=str(run / CHECKPOINTS / "last.pt"))


def load_checkpoint(path: Path) -> TrainingCheckpoint:
    """Load a checkpoint that `TrainingState.save` wrote, with all tensors on the CPU."""
    return checked_checkpoint(path, read_tensors(path), TrainingCheckpoint)


def load_last_checkpoint(run: Path) -> TrainingCheckpoint:
    """Load a run's last checkpoint.

    Raises:
        DamagedFile: The checkpoint is corrupt. The message names the latest valid validation checkpoint and
            explains how to resume from it.
    """
    last = run / CHECKPOINTS / "last.pt"
    try:
        return load_checkpoint(last)
    except LaterFormat:
        raise  # The file is intact, so an older checkpoint must not replace it.
    except UNREADABLE as error:
        reason = str(error).removeprefix(f"{last}: ").partition("\n")[0]
    for older in (*reversed(checkpoints_of(run, "step")), run / BEST):
        try:
            step = load_checkpoint(older)["step"]
        except UNREADABLE:
            continue
        remedy = f"copy {older} to {last}, then resume"
        raise DamagedFile(last, f"{reason}: the checkpoint of step {step} is intact; {remedy}")
    raise DamagedFile(
        last, f"{reason}: no other checkpoint is intact, so the run must start again in another folder"
    )


def link_checkpoint(path: Path, name: str) -> None:
    """Give a checkpoint a second name in its folder, atomically. Without hard links, the file is copied."""
    target = path.with_name(name)
    with errors_with_path(target):
        link_file(path, target)
