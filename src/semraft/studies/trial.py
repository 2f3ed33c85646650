"""Time the variants of a study in processes that share the machine as its runs will.

    python -m semraft.studies.trial REQUEST

Each process reads a pickled `TrialRequest`, and replaces it with the result of `time_variants`.
"""

import os
import pickle
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from semraft.config import RunConfig
from semraft.studies.job import LAUNCHED, Job, module_flag
from semraft.system.engine.imports import fast_imports

if TYPE_CHECKING:
    from semraft.training.progress.trial_run import RunCosts, ValidationCosts

STEPS_BUDGET_S = 12.0
MIN_STEPS_BUDGET_S = 4.0
"""The time for the steps of all variants of a process, and the least time for those of one variant."""


class TrialFailed(ValueError):
    """Raised if a variant cannot be trained on this machine."""


class TrialRequest(NamedTuple):
    """The work of one process."""

    configs: Mapping[str, RunConfig]
    job: Job
    """Any job of the study, whose plugins and import path the process shares."""
    scratch: Path
    """The folder of the runs, which are named by their position in `configs`."""
    environment: Mapping[str, str]


def run_trial(request: TrialRequest) -> tuple[dict[str, "RunCosts"], float]:
    """Return the costs of each variant, and the time that a run's process needs to start and to end."""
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
        lines = ended.stderr.decode(errors="replace").strip().splitlines()
        raise TrialFailed(lines[-1] if lines else f"a trial ended with the exit code {ended.returncode}")
    costs, repeated_s = pickle.loads(file.read_bytes())
    return costs, time.monotonic() - began_s - repeated_s


def time_variants(request: TrialRequest) -> tuple[dict[str, "RunCosts"], float]:
    """Return the costs of each variant, and the seconds that were not spent as at the start of every run."""
    with fast_imports():
        from semraft.plugins.registry import use_plugins
        from semraft.training.progress.trial_run import clock_without_compiling, time_run

    costs: dict[str, RunCosts] = {}
    validations: dict[tuple[Any, ...], ValidationCosts] = {}
    budget_s = max(STEPS_BUDGET_S / len(request.configs), MIN_STEPS_BUDGET_S)
    with use_plugins(request.job.plugins), clock_without_compiling() as clock:
        began_s = time.monotonic()
        for number, (name, config) in enumerate(request.configs.items()):
            key = config.model, config.data, config.num_updates, config.validation_updates, config.precision
            run_began_s = clock()
            try:
                costs[name] = time_run(
                    config, request.scratch / str(number), budget_s, clock, validations.get(key)
                )
            except (ValueError, OSError, RuntimeError, MemoryError) as error:
                sys.exit(f"variant {name}: " + str(error).partition("\n")[0])
            validations[key] = costs[name].validation
            if number == 0:  # Only the first variant loads the kernels, as every run does.
                start_s = clock() - run_began_s - costs[name].repeated_s
        return costs, time.monotonic() - began_s - start_s


if __name__ == "__main__":
    path = Path(sys.argv[1])
    path.write_bytes(pickle.dumps(time_variants(pickle.loads(path.read_bytes()))))
