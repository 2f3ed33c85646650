"""Measure the costs of a study's variants in processes that share the machine as its runs will.

    python -m semraft.studies.trial REQUEST

Each process reads a pickled `TrialRequest`, and replaces it with its `Trials`.
"""

import os
import pickle
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from semraft.config import RunConfig
from semraft.studies.job import LAUNCHED, Job, module_flag
from semraft.system.engine.imports import fast_imports

if TYPE_CHECKING:
    from semraft.training.progress.run_costs import RunCosts, ValidationCosts

VARIANT_BUDGET_S = (6.0, 16.0)
"""The least and the most time for measuring one variant. Less would time too few steps."""


class Trials(NamedTuple):
    """What one process has measured. Its time may not have sufficed for all of its variants."""

    measuring_s: float
    costs: dict[str, "RunCosts"]
    errors: dict[str, str]
    process_s: float = 0.0
    """The time of the process before and after measuring, most of which goes into imports."""


class TrialRequest(NamedTuple):
    """The work of one process."""

    configs: Mapping[str, RunConfig]
    job: Job
    """Any job of the study, whose plugins and import path the process shares."""
    scratch: Path
    """The folder of the runs, which are named by their position in `configs`."""
    budget_s: float
    environment: Mapping[str, str]


def run_trials(requests: Sequence[TrialRequest]) -> list[Trials]:
    """Carry out all requests at once, each in a new process."""
    with ThreadPoolExecutor(len(requests)) as pool:
        return list(pool.map(_run_process, requests))


def _run_process(request: TrialRequest) -> Trials:
    file = request.scratch / "trial.pickle"
    request.scratch.mkdir(parents=True)
    file.write_bytes(pickle.dumps(request))
    inherited = {name: value for name, value in os.environ.items() if name not in LAUNCHED}
    began_s = time.monotonic()
    ended = subprocess.run(
        [sys.executable, module_flag(request.job), __name__, str(file)],
        env={**inherited, **request.environment},
        stdin=subprocess.DEVNULL,
        capture_output=True,
    )
    if ended.returncode:
        *_, last_line = ["", *ended.stderr.decode(errors="replace").strip().splitlines()]
        error = f"its process ended with the exit code {ended.returncode}. {last_line}"
        return Trials(0.0, {}, dict.fromkeys(request.configs, error))
    trials = Trials(*pickle.loads(file.read_bytes()))
    return trials._replace(process_s=time.monotonic() - began_s - trials.measuring_s)


def measure_variants(request: TrialRequest) -> Trials:
    """Measure the first variant, and the others for as long as the budget lasts."""
    deadline_s = time.monotonic() + request.budget_s
    with fast_imports():
        from semraft.plugins.registry import use_plugins
        from semraft.training.progress.run_costs import clock_without_compiling, measure_costs

    with ExitStack() as held:
        held.enter_context(use_plugins(request.job.plugins))
        clock = held.enter_context(clock_without_compiling())
        imported_s = time.monotonic()
        trials = Trials(0.0, {}, {})
        validations: dict[tuple[Any, ...], ValidationCosts] = {}
        least_s, most_s = VARIANT_BUDGET_S
        needed_s = 0.0
        for number, (name, config) in enumerate(request.configs.items()):
            began_s = clock()
            if number and deadline_s - began_s < needed_s:
                break
            budget_s = min(max((deadline_s - began_s) / (len(request.configs) - number), least_s), most_s)
            key = config.model, config.data, config.num_updates, config.validation_updates, config.precision
            try:
                costs = measure_costs(
                    config, request.scratch / str(number), budget_s, clock, validations.get(key)
                )
            except (ValueError, OSError, RuntimeError, MemoryError) as error:
                trials.errors[name] = str(error).partition("\n")[0]
                break
            trials.costs[name] = costs
            validations[key] = costs.validation
            needed_s = clock() - began_s
        return trials._replace(measuring_s=time.monotonic() - imported_s)


if __name__ == "__main__":
    path = Path(sys.argv[1])
    # The class of this module would be unknown to the parent under the name `__main__`.
    path.write_bytes(pickle.dumps(tuple(measure_variants(pickle.loads(path.read_bytes())))))
