"""A run as it was after an earlier step, without any later record."""

import re
from dataclasses import replace
from typing import Any

from semraft.results.analysis.runs import Run
from semraft.results.analysis.steps import at_step
from semraft.results.diagnosis.record import read_record, until_step
from semraft.results.diagnosis.rollback import read_rollbacks
from semraft.results.diagnosis.verdict import judge
from semraft.runs.schema import edits_of
from semraft.storage.records import DamagedFile


def schedule_before(run: Run, extension: int) -> dict[str, Any]:
    """Return the fields SCHEDULE that a run had before one of its extensions, which are counted from 0."""
    later = run.environment.get("extensions", [])[extension:]
    steps = later[0]["after_step"] if later else run.steps
    restarts = [restart for restart in run.config.get("optim.restarts", []) if restart[0] < steps]
    return {"optim.steps": steps, "optim.restarts": restarts}


def as_validated_at(run: Run, step: int) -> Run:
    """Return a run with the scores and the settings that it had at `step`. `Run.whole` keeps the rest."""
    earlier = at_step(run, step)
    if step == run.steps:
        return earlier
    return replace(without_later_records(earlier, step), result_step=step, _whole=run)


def without_later_records(run: Run, step: int) -> Run:
    """Remove the curves, the skipped samples, the extensions and the symptoms that follow a step."""
    run = _without_later_edits(_without_later_plugins(run, step), step)
    extensions = [entry for entry in run.environment.get("extensions", []) if entry["after_step"] < step]
    if extensions != run.environment.get("extensions", []):
        schedule = schedule_before(run, len(extensions))
        environment = run.environment | {"extensions": extensions}
        run = replace(
            run, steps=schedule["optim.steps"], config=run.config | schedule, environment=environment
        )
    logged = {
        split: {at: row for at, row in rows.items() if at <= step} for split, rows in run.logged.items()
    }
    skipped = [entry for entry in run.skipped if entry.get("step", 0) <= step]
    verdict = run.verdict and _verdict_at(run, step)
    fixed_pairs = {at: row for at, row in run.fixed_pairs.items() if at <= step}
    return replace(
        run, logged=logged, fixed_pairs=fixed_pairs, skipped=skipped, verdict=verdict, _end_step=step
    )


def _without_later_plugins(run: Run, step: int) -> Run:
    """Remove the versions of plugins with which a run was resumed later. Only their warnings are dated."""
    warnings = run.environment.get("warnings", [])
    matches = (re.fullmatch(r"plugin .* after step (\d+)", text) for text in warnings)
    steps = {match[0]: int(match[1]) for match in matches if match}
    if not steps:
        return run
    kept = {"warnings": [text for text in warnings if steps.get(text, 0) < step]}
    if min(steps.values()) >= step:
        plugins = run.environment.get("plugins", [])
        first = {part: plugin for plugin in reversed(plugins) for part in plugin["parts"]}
        kept["plugins"] = [plugin for plugin in plugins if plugin in first.values()]
    return replace(run, environment=run.environment | kept)


def _without_later_edits(run: Run, step: int) -> Run:
    """Remove the edits of semraft with which a run was resumed later, and their warnings."""
    edits = edits_of(run.environment)
    later = [entry for entry in edits if entry["after_step"] >= max(step, 1)]
    if not later:
        return run
    dated = tuple(f") after step {entry['after_step']}" for entry in later)
    warnings = [text for text in run.environment.get("warnings", []) if not text.endswith(dated)]
    kept = {"edits": [entry for entry in edits if entry not in later], "warnings": warnings}
    return replace(run, environment=run.environment | kept)


def _verdict_at(run: Run, step: int) -> dict[str, Any]:
    """Judge a run again, because verdict.json describes its last step."""
    try:
        record = until_step(read_record(run.path), step)
        rollbacks = [rollback.text() for rollback in read_rollbacks(run.path) if rollback.step < step]
    except DamagedFile:  # A report needs no verdict, and `semraft diagnose` names the file.
        return {}
    return judge(record).to_json() | {"rollbacks": rollbacks}
