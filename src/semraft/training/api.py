"""Start or resume one training run from Python."""

import math
from pathlib import Path
from typing import Any

from semraft.config import RunConfig
from semraft.config.run_span import require_stop_step
from semraft.distributed import TrainingFailed
from semraft.ops.kernels.backends import cpu_by_default
from semraft.plugins.loading import Plugins
from semraft.plugins.records import recorded_plugins, require_parts
from semraft.plugins.registry import use_plugins
from semraft.runs.directory import CONFIG
from semraft.runs.evidence import describe_failure
from semraft.runs.find import is_run
from semraft.runs.study_layout import study_of
from semraft.storage.identity import accepting_edits
from semraft.storage.output_tree import replace_if_asked
from semraft.storage.paths import PathName
from semraft.storage.protected import RUN_ENTRIES
from semraft.system.notices import inform, switch
from semraft.system.quoting import shell_command
from semraft.training import loop
from semraft.training.checks.start_plan import require_fitting_weights
from semraft.training.records.resuming import plan_resumption
from semraft.training.request import RunRequest
from semraft.training.requested_run import is_main_process, read_request, resolve_request


@cpu_by_default()
def train(
    recipe_or_config: PathName | RunConfig,
    output: PathName | None = None,
    *,
    plugins: Plugins = (),
    resume: bool = False,
    max_minutes: float = math.inf,
    extend: int = 0,
    peak: float | None = None,
    overwrite: bool = False,
    accept_edits: bool = False,
    accept_weights: bool = False,
    stop_after: int | None = None,
    validate_only: bool = False,
    **options: Any,
) -> Path:
    """Train one run and return its folder. The command `semraft train` calls this function.

    Args:
        recipe_or_config: A name that `semraft recipes` lists, a `RunConfig`, or the folder of a run whose
            configuration is used.
        output: The folder of the run. Default: runs/RECIPE-seedSEED.
        plugins: Files or modules that define loss terms, datasets or architectures.
        resume: If `output` holds a run with this configuration, continue it from its last checkpoint.
            `train(folder, resume=True)` continues the run in `folder`. The same options may change as with
            `semraft train --resume`.
        max_minutes: Save a checkpoint and raise `OutOfTime` after this many minutes.
        extend: With `resume`, train this many more steps than planned, in a new learning-rate cycle.
        peak: The highest learning rate of that cycle. Default: the previous peak.
        overwrite: Start again if `output` holds a run that is not resumed. It is moved to a hidden subfolder.
        accept_edits: Resume the run although you have edited code that it executes.
        accept_weights: Start a run although the step or the factor 0.25 of its weights contradicts it.
        stop_after: Pause the run after the validation of this step. The schedule stays that of the whole run.
        validate_only: Score the initial weights of a new run, without training.
        options: Fields of `RunConfig` to change. The fields of a group are given as a dict, so
            `optim={"steps": 100}` is `--optim.steps 100`. Loss terms may be strings, as on the command line.

    Raises:
        ValueError: An option is unknown or invalid, or the configuration, data and folder do not fit.
        TrainingStopped: The training was interrupted, ran out of time or diverged.

    Examples:
        >>> run = semraft.train(
        ...     "world-base",
        ...     "runs/first",
        ...     data={"world": {"size": (64, 96)}, "crop": (64, 96), "validation_pairs": 2, "workers": 0},
        ...     loss={"terms": ["semantic-v1:1,normalize=valid"]},
        ...     optim={"steps": 2, "batch": 1},
        ... )
        step 2: world-val EPE ...
        >>> semraft.load(run / "checkpoints" / "last.pt").arch
        'tiny'
    """
    if not isinstance(extend, int) or extend < 0:
        raise ValueError(f"extend is {extend!r}: expected a number of steps")
    if peak is not None and not (extend and 0 < peak < math.inf):
        raise ValueError(f"peak is {peak!r}: expected a learning rate above 0, together with extend")
    if stop_after is not None and not isinstance(stop_after, int):
        raise ValueError(f"stop_after is {stop_after!r}: expected a step")
    asked = read_request(recipe_or_config, output, resume, options)
    run = asked.run
    if validate_only and resume:
        raise ValueError(f"{switch('validate_only')} scores the initial weights, so it cannot resume a run")
    is_job = study_of(run) is not None  # A study checks and judges all of its runs together.

    def start_or_resume() -> None:
        is_begun = resume and (run / CONFIG).exists()
        config = resolve_request(asked, is_begun, extend, peak)
        require_parts(config, recorded_plugins(asked.source or run))
        if stop_after is not None:
            require_stop_step(config, stop_after)
        resumption = plan_resumption(run, config.optim.steps) if is_begun else "restart"
        if is_begun and resumption == "restart" and is_main_process():
            inform(f"{run} has no checkpoint to resume from, so it starts again")
        if not (is_begun or is_job or accept_weights or validate_only):
            require_fitting_weights(config)
        if resumption == "finished":
            return
        request = RunRequest(
            config,
            run,
            resume=resumption == "continue",
            max_minutes=max_minutes,
            stop_after=stop_after,
            validate_only=validate_only,
        )
        loop.train(request)

    with use_plugins(plugins), accepting_edits(accept_edits):
        replace_if_asked(start_or_resume, run, RUN_ENTRIES, overwrite, asked.inputs)
    if is_main_process() and is_run(run) and not is_job and (failure := describe_failure(run)):
        raise TrainingFailed(f"{failure}. `{shell_command('semraft', 'diagnose', run)}` examines the run")
    return run
