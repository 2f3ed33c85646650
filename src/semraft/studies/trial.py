"""Measure the costs of a study's variants in processes that share the machine as its runs will.

The processes import this module before they have their number of threads, so it must not import torch.
"""

import os
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, redirect_stderr, redirect_stdout
from io import StringIO
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from semraft.config import RunConfig
from semraft.system.engine.imports import fast_imports
from semraft.system.engine.worker import Worker, WorkerLost

if TYPE_CHECKING:
    from semraft.training.progress.run_costs import RunCosts, ValidationCosts

VARIANT_BUDGET_S = (6.0, 16.0)
"""The least and the most time for measuring one variant. Less would time too few steps."""


class Trials(NamedTuple):
    """What one process has measured. Its time may not have sufficed for all of its variants."""

    import_s: float
    costs: dict[str, "RunCosts"]
    errors: dict[str, str]


class TrialRequest(NamedTuple):
    """The work of one process."""

    configs: Mapping[str, RunConfig]
    plugins: Sequence[str]
    scratch: Path
    """The folder of the runs, which are named by their position in `configs`."""
    budget_s: float
    environment: Mapping[str, str]
    removed_variables: Sequence[str]


def run_trials(requests: Sequence[TrialRequest]) -> list[Trials]:
    """Carry out all requests at once, each in a new process."""
    workers = [Worker() for _ in requests]

    def call(worker: Worker, request: TrialRequest) -> Trials:
        try:
            return worker.call(_measure, (request, time.time()), request.environment, Path.cwd())
        except WorkerLost as error:
            return Trials(0.0, {}, dict.fromkeys(request.configs, str(error)))

    with ThreadPoolExecutor(len(requests)) as pool:
        try:
            return list(pool.map(call, workers, requests))
        finally:
            for worker in workers:
                worker.interrupt()
            for worker in workers:
                worker.join()


def _measure(request: TrialRequest, spawned_s: float) -> Trials:
    for name in request.removed_variables:
        os.environ.pop(name, None)
    with ExitStack() as held:
        held.enter_context(redirect_stdout(held.enter_context(redirect_stderr(StringIO()))))
        with fast_imports():
            from semraft.plugins.registry import use_plugins
            from semraft.training.progress.run_costs import clock_without_compiling, measure_costs

        held.enter_context(use_plugins(request.plugins))
        clock = held.enter_context(clock_without_compiling())
        trials = Trials(time.time() - spawned_s, {}, {})
        end_s = clock() + request.budget_s - trials.import_s
        validations: dict[tuple[Any, ...], ValidationCosts] = {}
        least_s, most_s = VARIANT_BUDGET_S
        needed_s = 0.0
        for number, (name, config) in enumerate(request.configs.items()):
            began_s = clock()
            if number and end_s - began_s < needed_s:
                break
            budget_s = min(max((end_s - began_s) / (len(request.configs) - number), least_s), most_s)
            key = config.model, config.data, config.num_updates, config.validation_updates, config.precision
            try:
                costs = measure_costs(
                    config, request.scratch / str(number), budget_s, clock, validations.get(key)
                )
            except (ValueError, OSError, RuntimeError, MemoryError) as error:
                trials.errors[name] = str(error).partition("\n")[0]
            else:
                trials.costs[name] = costs
                validations[key] = costs.validation
            needed_s = clock() - began_s
        return trials
