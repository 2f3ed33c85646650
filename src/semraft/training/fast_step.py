"""The fast step: `run_step` with its regions compiled and, on a GPU, replayed as one CUDA graph."""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any
from warnings import catch_warnings, filterwarnings

import torch

from semraft.config import LossConfig
from semraft.models.kernel_choice import describe_error
from semraft.ops.kernels.regions import compile_regions, compiling_regions
from semraft.runs.schema import StepForm
from semraft.sample import FlowBatch
from semraft.system.notices import inform
from semraft.training.capture import Step, capture, tensors_of, waits_for_device
from semraft.training.plan import fall_back
from semraft.training.row import StepOutputs
from semraft.training.scalars import StepScalars, trial_scalars
from semraft.training.state import TrainingState
from semraft.training.step_trial import Passes, describe_difference, run_trial, undoing_steps


@dataclass(kw_only=True, slots=True)
class FastStep:
    """Runs the steps of a run in their fast form, once that has agreed with the eager step.

    A step that differs from the compiled one runs eagerly. Its batch lacks a field, or a term has no weight.
    """

    form: StepForm
    """The form that is planned, and after the trial the form that runs."""
    loss: LossConfig
    failures: list[str] = field(default_factory=list)
    """The message for each form that has failed its trial."""
    _step: Step | None = None
    _fields: dict[str, tuple[torch.Size, torch.dtype]] | None = None
    _announced: set[str] = field(default_factory=set)

    def run(self, eager: Passes, state: TrainingState, batch: FlowBatch, scalars: StepScalars) -> StepOutputs:
        """Run a step. The first ordinary one is preceded by the compilation and the trial."""
        if self.form != "eager" and not self._is_exception(batch, scalars):
            if self._step is None:
                self._prepare(eager, state, batch, scalars)
            if self.form == "captured":
                state.whole = None  # A replay includes the update.
            if self._step is not None:
                return self._step(batch, scalars)
        return eager.step(batch, scalars)

    def _is_exception(self, batch: FlowBatch, scalars: StepScalars) -> bool:
        """Return whether a step differs from the compiled one, and announce each kind of them once."""
        terms = [chosen.name for chosen in self.loss.terms if chosen.weight or chosen.share]
        if idle := [name for name in terms if name not in scalars.weighted_terms]:
            kind = f"in which {idle[0]} has no weight"
        else:
            fields = {name: (tensor.shape, tensor.dtype) for name, tensor in tensors_of(batch).items()}
            self._fields = self._fields or fields
            if fields == self._fields:
                return False
            kind = "whose batch has other fields than the first"
        if kind not in self._announced:
            self._announced.add(kind)
            inform(f"the steps {kind} run eagerly")
        return True

    def _prepare(self, eager: Passes, state: TrainingState, batch: FlowBatch, scalars: StepScalars) -> None:
        """Try the planned form and then the slower ones, and keep the first that passes."""
        inform("compiling the training step, which takes a minute or two; later runs reuse most of it")
        compiled_call = compile_regions()
        compiled = Passes(_compiled(eager.step, compiled_call), _compiled(eager.probe, compiled_call))
        scalars = trial_scalars(scalars, state.term_weights.full(self.loss))
        while self.form != "eager":
            try:
                with catch_warnings():
                    # The compiler's advice is for semraft's authors.
                    filterwarnings("ignore", module="torch")
                    problem = self._try_form(compiled, eager, state, batch, scalars)
            except Exception as error:  # The compiler and its tools raise errors of many types.
                problem = f"it failed ({describe_error(error)})"
            if not problem:
                return
            state.optimizer.zero_grad()  # The gradients would keep the graph's memory.
            self.form, message = fall_back(self.form, problem)
            self.failures.append(message)

    def _try_form(
        self, compiled: Passes, eager: Passes, state: TrainingState, batch: FlowBatch, scalars: StepScalars
    ) -> str:
        """Keep the step in the present form, or return why it cannot be used."""
        fast = compiled
        if self.form == "captured":
            with undoing_steps(state):
                compiled.step(batch, scalars)
                if waits_for_device(compiled.step, batch, scalars):
                    return "a part of it waits for the GPU"
                fast = compiled._replace(step=capture(compiled.step, batch, scalars))
        # The eager trial also shows that the memory suffices for a run's eager passes beside the graph.
        # `grad` then keeps the eager gradients, whereas a graph writes its own, so only a step may read it.
        trials = [run_trial(passes, state, batch, scalars) for passes in (fast, eager)]
        problem = describe_difference(*trials)
        self._step = None if problem else fast.step
        return problem


def _compiled[Result](
    function: Callable[[FlowBatch, StepScalars], Result], compiled_call: Callable[..., Any]
) -> Callable[[FlowBatch, StepScalars], Result]:
    """Return a pass whose regions are compiled."""

    def run(batch: FlowBatch, scalars: StepScalars) -> Result:
        with compiling_regions(compiled_call):
            return function(replace(batch), scalars)  # A copy of the batch has no cached masks.

    return run
