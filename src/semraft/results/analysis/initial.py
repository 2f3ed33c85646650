"""Compare trained variants with the weights that they started from.

A variant can beat its reference although both end worse than they began. A study therefore scores its initial
weights once, in its subfolder `initial`. Without that score, a run's own validation at step 0 is used, which
has no scores per scene and so gives no interval.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from semraft.results.analysis.conclusion import with_unit
from semraft.results.analysis.inputs import validation_difference, with_study_weights
from semraft.results.analysis.joint_tests import compare_jointly, compare_paired
from semraft.results.analysis.means import mean_metrics
from semraft.results.analysis.records import Direction, InitialScores, JointComparison, ValidationSet
from semraft.results.analysis.runs import Run, load_run
from semraft.results.analysis.study_file import start_of
from semraft.results.analysis.variants import Counted, lower_is_better
from semraft.results.diagnosis.upsampling_checks import UNSCALED_MASK
from semraft.runs.cut_files import is_readable
from semraft.runs.directory import METRICS
from semraft.runs.study_layout import INITIAL, RUNS

NAME = "initial weights"
"""The name of the initial weights in tables and plots. No variant of a study can have it."""


def scored_starts(study: Path) -> list[Run]:
    """Load the runs in which a study has scored its initial weights."""
    return [
        with_study_weights(load_run(path.parent))
        for path in sorted(study.glob(f"{INITIAL}/{RUNS}/*/{METRICS}"))
        if is_readable(path.parent)
    ]


def initial_of(run: Run, split: str, scored: Sequence[Run]) -> Run | None:
    """Return the scores of a run's initial weights on a validation set, as a run that ends at step 0."""
    for other in scored:
        same_data = split in other.splits and not validation_difference([run, other], split)
        if same_data and _has_same_start(run, other):
            return other
    if run.start_step in run.logged.get(split, {}) and _is_trained(run, split):
        logged = {split: {0: run.logged[split][run.start_step]}}
        return replace(run, logged=logged, per_sample={}, pair_files={}, _variant_outcomes=None, _whole=None)
    return None


def initial_alterations(config: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the alterations without which a run's initial weights would be another network.

    A run that enters its schedule without the factor 0.25 continues weights that were trained without it.
    """
    continues_unscaled = config.get("start_step") and UNSCALED_MASK in config.get("altered", ())
    return (UNSCALED_MASK,) if continues_unscaled else ()


def _is_trained(run: Run, split: str) -> bool:
    return run.final(split)[0] > run.start_step


def from_start(run: Run, split: str, scored: Sequence[Run]) -> Run:
    """Return a run whose curves on a validation set begin with the scores of its initial weights."""
    start = initial_of(run, split, scored) if split in run.splits else None
    if not start:
        return run
    curves = {run.start_step: start.final(split)[1]} | run.logged[split]
    return replace(run, logged=run.logged | {split: curves})


def _has_same_start(run: Run, scored: Run) -> bool:
    """Compare the initial weights. Only within one study, which may have moved, is a path's end enough."""
    is_of_study = scored.path.parent.resolve() == (run.path / "../.." / INITIAL / RUNS).resolve()
    has_same_path = run.config.get("model.weights") == scored.config.get("model.weights")
    is_same_file = (is_of_study or has_same_path) and start_of(run.config) == start_of(scored.config)
    return is_same_file and initial_alterations(run.config) == tuple(scored.config.get("altered", ()))


def _identify(start: Run) -> tuple[object, ...]:
    """Return a key for a result of `initial_of`. Two studies can have starts with the same names."""
    if not start.per_sample:
        return *start_of(start.config), None, *initial_alterations(start.config)
    return *start_of(start.config), start.config.get("model.weights"), *start.config.get("altered", ())


def compare_with_initial(
    groups: Counted,
    matched: Counted,
    splits: Mapping[str, ValidationSet],
    references: Sequence[str],
    metric: str,
    scored: Sequence[Run],
) -> InitialScores:
    """Compare the initial weights with the first reference in all metrics, and each variant with them.

    Each seed may have its own initial weights, so their means cover only the `matched` runs.
    """
    scores: InitialScores = {"means": [], "comparisons": [], "changes": [], "missing": []}
    for split in splits:
        paired: dict[str, list[tuple[Run, Run]]] = {}
        starts: dict[str, dict[object, Run]] = {}
        for name, group in groups.items():
            runs = [run for run in group.values() if split in run.splits and _is_trained(run, split)]
            if pairs := [(run, start) for run in runs if (start := initial_of(run, split, scored))]:
                paired[name] = pairs
                starts[name] = {
                    _identify(start): start for run, start in pairs if run.seed in matched.get(name, ())
                }
            elif any(map(_tunes_flow, runs)) and name not in scores["missing"]:
                scores["missing"].append(name)
        distinct = dict.fromkeys(frozenset(by_identity) for by_identity in starts.values() if by_identity)
        for keys in distinct:
            names = [name for name in starts if starts[name].keys() == keys]
            label = NAME if len(distinct) == 1 else f"{NAME} of {names[0]}"
            averaged = {label: dict(enumerate(starts[names[0]].values()))}
            means = mean_metrics(split, averaged, averaged)
            step = paired[names[0]][0][0].start_step
            scores["means"] += [mean | {"variants": names, "step": step} for mean in means]
        scores["changes"] += compare_jointly({(name, NAME): paired[name] for name in paired}, split, metric)
        if reference := next((name for name in references if name in paired), None):
            swapped = [(replace(start, seed=run.seed), run) for run, start in paired[reference]]
            scores["comparisons"] += compare_paired({(NAME, reference): swapped}, split, metric)
    return scores


def _tunes_flow(run: Run) -> bool:
    return bool(run.config.get("model.weights")) and not run.is_flow_frozen


def direction(change: JointComparison) -> Direction:
    """Return whether a variant's mean is `better` or `worse` than its start, or rounds to `no different`.

    The result is `trade` if the metrics disagree: significantly, or the mean with a significant change.
    """
    of_mean = _direction_of_mean(change)
    contradicting = {"better": change["worse_in"], "worse": change["better_in"]}.get(of_mean)
    return "trade" if change["state"] == "trade" or contradicting else of_mean


def _direction_of_mean(change: JointComparison) -> Direction:
    if len({with_unit(change["metric"], mean) for mean in change["means"]}) == 1:
        return "no different"
    return "better" if (change["difference"] < 0) == lower_is_better(change["metric"]) else "worse"
