"""The fast step: `run_step` with its regions compiled and, on a GPU, replayed as one CUDA graph."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, fields, replace
from typing import NamedTuple
from warnings import catch_warnings, filterwarnings

import torch
from torch import Tensor

from semraft.config import LossConfig
from semraft.models.kernel_choice import describe_error
from semraft.ops.kernels.regions import compile_regions, compiling_regions
from semraft.runs.schema import StepForm
from semraft.sample import FlowBatch
from semraft.sample.samples import map_fields
from semraft.system.notices import inform, warn
from semraft.training.row import StepOutputs
from semraft.training.scalars import StepScalars
from semraft.training.state import TrainingState
from semraft.training.trials import keeping_buffers

type Step = Callable[[FlowBatch, StepScalars], StepOutputs]

LOSS_TOLERANCE = 0.02
GRADIENT_TOLERANCE = 0.2
"""The relative differences from the eager step that count as rounding."""
MAX_OVERFLOWS = 16
"""The number of times that a trial in float16 may halve its loss scale."""


@dataclass(kw_only=True, slots=True)
class FastStep:
    """Runs the steps of a run in their fast form, once that has agreed with the eager step.

    A step that differs from the compiled one runs eagerly. Its batch lacks a field, or a term has no weight.
    """

    form: StepForm
    """The form that is planned, and after the trial the form that runs."""
    loss: LossConfig
    _step: Step | None = None
    _shapes: dict[str, torch.Size] | None = None

    def run(self, eager: Step, state: TrainingState, batch: FlowBatch, scalars: StepScalars) -> StepOutputs:
        """Run a step. The first ordinary one is preceded by the compilation and the trial."""
        if self.form == "eager":
            return eager(batch, scalars)
        terms = tuple(chosen.name for chosen in self.loss.terms if chosen.weight or chosen.share)
        is_ordinary = scalars.weighted_terms == terms
        shapes = {name: tensor.shape for name, tensor in _tensors_of(batch).items()}
        if is_ordinary and self._shapes is None:
            self._shapes = shapes
            if problem := self._prepare(eager, state, batch, scalars):
                self.form, self._step = "eager", None
                warn(f"the run continues with the eager step, because {problem}")
        if self._step is None or not is_ordinary or shapes != self._shapes:
            return eager(batch, scalars)
        if self.form == "captured":
            state.whole = None  # A replay includes the update.
        return self._step(batch, scalars)

    def _prepare(self, eager: Step, state: TrainingState, batch: FlowBatch, scalars: StepScalars) -> str:
        """Compile and capture the step, and return why it cannot be used, or an empty string."""
        inform("compiling the training step, which takes a minute or two; later runs reuse most of it")
        compiled_call = compile_regions()

        def compiled(batch: FlowBatch, scalars: StepScalars) -> StepOutputs:
            with compiling_regions(compiled_call):
                return eager(replace(batch), scalars)  # A copy of the batch has no cached masks.

        try:
            with _without_updates(state), catch_warnings():
                filterwarnings("ignore", module="torch")  # The compiler's advice is for semraft's authors.
                compiled(batch, scalars)
                if self.form == "captured" and _waits_for_device(compiled, batch, scalars):
                    self.form = "compiled"
                    inform("the step is not captured as a CUDA graph, because a part of it waits for the GPU")
                self._step = capture(compiled, batch, scalars) if self.form == "captured" else compiled
                fast_result = _try_step(self._step, state, batch, scalars)
                # This also shows that the memory suffices for the eager passes beside the graph.
                return _describe_difference(fast_result, _try_step(eager, state, batch, scalars))
        except Exception as error:  # The compiler and its tools raise errors of many types.
            return f"the fast step failed ({describe_error(error)})"


def capture(step: Step, batch: FlowBatch, scalars: StepScalars) -> Step:
    """Record a step as a CUDA graph, and return a function that replays it on other inputs."""
    # The inputs differ from those of the trial, which therefore detects a value that has frozen in the graph.
    graph_batch = map_fields(batch, Tensor, lambda tensor: tensor.flip(-2))
    graph_scalars = replace(scalars, values=torch.ones_like(scalars.values))
    graph = torch.cuda.CUDAGraph()
    # The loader's thread pins memory meanwhile.
    with torch.cuda.graph(graph, capture_error_mode="thread_local"):
        outputs = step(graph_batch, graph_scalars)

    def replay(batch: FlowBatch, scalars: StepScalars) -> StepOutputs:
        for name, tensor in _tensors_of(graph_batch).items():
            tensor.copy_(getattr(batch, name))
        graph_scalars.values.copy_(scalars.values)
        graph.replay()
        return outputs

    return replay


def _tensors_of(batch: FlowBatch) -> dict[str, Tensor]:
    values = {field.name: getattr(batch, field.name) for field in fields(batch)}
    return {name: value for name, value in values.items() if isinstance(value, Tensor)}


@contextmanager
def _without_updates(state: TrainingState) -> Iterator[None]:
    """Let steps compute their gradients inside a `with` block, and keep the state as it is."""
    whole = state.whole
    scaler = state.scaler.state_dict()
    has_failed = state.has_failed.clone()
    state.has_failed.fill_(True)  # A step skips its update after a failure.
    try:
        with keeping_buffers(state.model):
            yield
    finally:
        state.has_failed.copy_(has_failed)
        state.scaler.load_state_dict(scaler)
        state.whole = whole


def _waits_for_device(step: Step, batch: FlowBatch, scalars: StepScalars) -> bool:
    """Return whether a step synchronizes, which would leave a capture in a broken state."""
    with catch_warnings(record=True, action="always") as caught:
        torch.cuda.set_sync_debug_mode("warn")
        try:
            step(batch, scalars)
        finally:
            torch.cuda.set_sync_debug_mode("default")
    return any("called a synchronizing" in str(warning.message) for warning in caught)


class _Trial(NamedTuple):
    loss: Tensor
    gradient_norm: Tensor
    gradients: dict[str, Tensor]
    """The clipped gradient of each part of the network, as one vector."""


def _try_step(step: Step, state: TrainingState, batch: FlowBatch, scalars: StepScalars) -> _Trial:
    """Run a step, and repeat it at lower loss scales while its gradient overflows."""
    for _ in range(MAX_OVERFLOWS if state.scaler.is_enabled() else 1):
        logged = step(batch, scalars).row.logged
        if logged["gradient_norm"].isfinite():
            break
    parts: dict[str, list[Tensor]] = {}
    for name, parameter in state.model.named_parameters():
        if parameter.requires_grad:
            gradient = torch.zeros_like(parameter) if parameter.grad is None else parameter.grad
            parts.setdefault(name.partition(".")[0], []).append(gradient.flatten())
    gradients = {name: torch.cat(of_part) for name, of_part in parts.items()}
    return _Trial(logged["total_loss"].clone(), logged["gradient_norm"].clone(), gradients)


def _describe_difference(fast: _Trial, eager: _Trial) -> str:
    """Name the first result in which two steps differ by more than rounding, or return an empty string."""
    compared = {"loss": (fast.loss, eager.loss, LOSS_TOLERANCE)}
    compared["gradient norm"] = fast.gradient_norm, eager.gradient_norm, GRADIENT_TOLERANCE
    for name, gradient in eager.gradients.items():
        compared[f"gradient of {name}"] = fast.gradients[name], gradient, GRADIENT_TOLERANCE
    for name, (found, expected, tolerance) in compared.items():
        difference, size = (found - expected).norm(), expected.norm()
        if not difference <= tolerance * size:
            return f"the fast step's {name} differs from the eager step's by {difference / size:.1%}"
    return ""
