"""The steps that a run rehearses before its first update, to measure what a file of weights does not hold.

A rehearsed step is an ordinary step after which the weights are put back. The optimizer's moments, the loss
scale and the measured weights of the terms stay. The batches depend only on the seed, and no checkpoint is
written in between, so a run that is interrupted here repeats the rehearsal exactly.
"""

from collections.abc import Callable, Generator, Iterator
from dataclasses import replace
from itertools import islice

from semraft.config import OptimConfig, RunConfig, TermConfig, changed
from semraft.config.loss_warmup import MEASURED_STEPS, idle_steps
from semraft.config.run_span import count_moment_batches
from semraft.data.loader import TrainingBatch
from semraft.runs import directory
from semraft.runs.schema import Entry
from semraft.storage.atomic import append_line
from semraft.system.notices import inform
from semraft.training.records.environment import editing_environment
from semraft.training.request import Step
from semraft.training.session import Session
from semraft.training.step import StepResult
from semraft.training.trials import keeping_values


def with_rehearsed_batches(
    open_batches: Callable[[OptimConfig, int], Generator[TrainingBatch]], config: RunConfig, step: int
) -> Generator[TrainingBatch]:
    """Return the batches after a step. At the start of a run, those of the rehearsal come first.

    Args:
        open_batches: A function that opens the batches of a schedule after a step.
    """
    count = count_moment_batches(config) + (MEASURED_STEPS if _find_overdue_terms(config) else 0)
    if step != config.start_step or not count:
        return open_batches(config.optim, step)

    def both() -> Generator[TrainingBatch]:
        # If possible, these are the batches before the start, so that none is seen twice in a row.
        first = max(0, step - count)
        yield from open_batches(replace(config.optim, steps=first + count, restarts=()), first)
        yield from open_batches(config.optim, step)

    return both()


def rehearse(session: Session, step: Step) -> None:
    """Measure the overdue shares and then the moments, if a session is at the start of its run."""
    if session.state.step != session.config.start_step:
        return
    if terms := _find_overdue_terms(session.config):
        _measure_shares(session, step, terms)
    if count := count_moment_batches(session.config):
        _estimate_moments(session, step, count)
    session.state.end_step()


def _find_overdue_terms(config: RunConfig) -> list[TermConfig]:
    """Return the terms with a `share` that already act in a run's first step."""
    terms = config.loss.terms
    return [term for term in terms if term.share is not None and idle_steps(term) <= config.start_step]


def _measure_shares(session: Session, step: Step, terms: list[TermConfig]) -> None:
    at_once = tuple(replace(term, measure_after=0, measure_again=0) for term in terms)
    config = changed(session.config, loss={"terms": at_once})
    *_, measured = (result.measured for result in _run_steps(session, step, config, range(MEASURED_STEPS)))
    session.state.optimizer.state.clear()  # These steps lacked the terms.
    if session.processes.is_main:
        file, start = session.run / directory.WEIGHTS, config.start_step
        directory.forget_after(file, -1)  # An interrupted attempt may have written them.
        for name, weight in measured.items():
            append_line(file, {"step": start, "term": name, "weight": weight})
            inform(f"loss term {name}: weight {weight:.4g}, measured before step {start + 1}")


def _estimate_moments(session: Session, step: Step, count: int) -> None:
    """Let the optimizer see the gradients of the loss that the first step will have.

    Its counter stays at `count`, so that its bias correction weighs the estimate against later gradients.
    """
    config, start = session.config, session.config.start_step
    weights = session.state.term_weights.at(start + 1, config)
    fixed = tuple(
        replace(term, weight=weights[term.name], share=None, ramp=0, schedule="constant")
        for term in config.loss.terms
    )
    if session.processes.is_main:
        inform(f"continuing the schedule after step {start}, with optimizer moments from {count} batches")
    for _ in _run_steps(session, step, changed(config, loss={"terms": fixed}), range(start - count, start)):
        pass
    # A momentum from unchanging weights has never been corrected by its own updates, and would overshoot.
    for moments in session.state.optimizer.state.values():
        moments["exp_avg"].zero_()
    if session.processes.is_main:
        with editing_environment(session.run) as environment:
            environment["entry"] = Entry(after_step=start, moment_batches=count)


def _run_steps(session: Session, step: Step, config: RunConfig, after_steps: range) -> Iterator[StepResult]:
    """Run one step after each of `after_steps`, always from the same weights."""
    state = session.state
    for after_step, batch in zip(after_steps, islice(session.batches(), len(after_steps)), strict=True):
        state.step = after_step
        try:
            # A batch that is not finite changes no moment. If the weights are to blame, the first step fails.
            with keeping_values(state.learned_tensors()):
                result = step(state, batch, config)
        finally:
            state.step = config.start_step
        session.end_if_agreed(session.agree_on_stop_reason(may_be_late=False))
        yield result
