"""Compare trained variants with the weights that they started from.

A variant can beat its reference although both end worse than they began. A study therefore scores its initial
weights once, in its subfolder `initial`. Without that score, a run's own validation at step 0 is used, which
has no scores per scene and so gives no interval.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import chain
from pathlib import Path
from typing import Any

from semraft.results.analysis.conclusion import MAX_LISTED, counted, judged, list_words, quoted, with_unit
from semraft.results.analysis.inputs import (
    have_same_validation,
    with_study_weights,
)
from semraft.results.analysis.means import mean_metrics
from semraft.results.analysis.metric_names import metric_label
from semraft.results.analysis.outcome import answer_metrics, find_outcomes
from semraft.results.analysis.paired_effects import compare_variant
from semraft.results.analysis.records import Direction, InitialScores, JointComparison, ValidationSet
from semraft.results.analysis.runs import Run, load_run
from semraft.results.analysis.study_file import INITIAL, RUNS, start_of
from semraft.results.analysis.variants import Counted, lower_is_better
from semraft.runs.directory import METRICS
from semraft.runs.schema import TRAIN_SUFFIX

NAME = "initial weights"
"""The name of the initial weights in tables and plots. The space sets it apart from a study's variants."""


def scored_starts(study: Path) -> list[Run]:
    """Load the runs in which a study has scored its initial weights."""
    return [
        with_study_weights(load_run(path.parent))
        for path in sorted(study.glob(f"{INITIAL}/{RUNS}/*/{METRICS}"))
    ]


def initial_of(run: Run, split: str, scored: Sequence[Run]) -> Run | None:
    """Return the scores of a run's initial weights on a validation set, as a run that ends at step 0."""
    for other in scored:
        same_data = split in other.splits and have_same_validation([run, other], split)
        if same_data and _has_same_start(run, other):
            return other
    if 0 in run.logged.get(split, {}) and run.final(split)[0] > 0:
        logged = {split: {0: run.logged[split][0]}}
        return replace(run, logged=logged, per_sample={}, pair_files={}, _variant_outcomes=None)
    return None


def _has_same_start(run: Run, scored: Run) -> bool:
    """Compare the initial weights. Only within one study, which may have moved, is a path's end enough."""
    is_of_study = scored.path.parent.resolve() == (run.path / "../.." / INITIAL / RUNS).resolve()
    has_same_path = run.config.get("model.weights") == scored.config.get("model.weights")
    return (is_of_study or has_same_path) and start_of(run.config) == start_of(scored.config)


def _identify(start: Run) -> tuple[object, ...]:
    """Return a key for a result of `initial_of`. Two studies can have starts with the same names."""
    return *start_of(start.config), start.config.get("model.weights") if start.per_sample else None


def compare_with_initial(
    groups: Counted,
    splits: Mapping[str, ValidationSet],
    references: Sequence[str],
    metric: str,
    scored: Sequence[Run],
) -> InitialScores:
    """Compare the initial weights with the first reference in all metrics, and each variant with them."""
    scores: InitialScores = {"means": [], "comparisons": [], "changes": [], "missing": []}
    for split in splits:
        paired: dict[str, list[tuple[Run, Run]]] = {}
        starts: dict[frozenset[Any], list[str]] = {}
        for name, group in groups.items():
            runs = [run for run in group.values() if split in run.splits and run.final(split)[0] > 0]
            if pairs := [(run, start) for run in runs if (start := initial_of(run, split, scored))]:
                paired[name] = pairs
                starts.setdefault(frozenset(_identify(start) for _, start in pairs), []).append(name)
            elif any(map(_tunes_flow, runs)) and name not in scores["missing"]:
                scores["missing"].append(name)
        for names in starts.values():
            distinct = {_identify(start): start for _, start in paired[names[0]]}
            label = NAME if len(starts) == 1 else f"{NAME} of {names[0]}"
            means = mean_metrics(split, {label: dict(enumerate(distinct.values()))})
            scores["means"] += [mean | {"variants": names} for mean in means]
        metrics = answer_metrics(metric)
        changes = [compare_variant(name, NAME, split, pairs, metrics) for name, pairs in paired.items()]
        for outcome in find_outcomes(judged(list(chain(*changes)), metric), metric):
            scores["changes"].append({**outcome.deciding, **outcome.to_json()})
        if reference := next((name for name in references if name in paired), None):
            swapped = [(replace(start, seed=run.seed), run) for run, start in paired[reference]]
            scores["comparisons"] += judged(list(compare_variant(NAME, reference, split, swapped)), metric)
    return scores


def _tunes_flow(run: Run) -> bool:
    return bool(run.config.get("model.weights")) and not run.is_flow_frozen


def describe_changes(initial: InitialScores, splits: Mapping[str, ValidationSet]) -> list[str]:
    """State for each validation set which variants end better or worse than they began.

    `initial` and `splits` are entries of a summary. Sets of training pairs come first in the result.
    """
    sentences = []
    for mean in sorted(initial["means"], key=lambda mean: not mean["split"].endswith(TRAIN_SUFFIX)):
        split, of_split = mean["split"], [e for e in initial["changes"] if e["split"] == mean["split"]]
        changes = [entry for entry in of_split if entry["variant"] in mean["variants"]]
        if not changes:
            continue
        metric = changes[0]["metric"]
        place = _name_pairs(split, splits)
        start = with_unit(metric, mean["metrics"][metric])
        clauses = "; ".join(_clauses(changes, is_everyone=len(changes) == len(of_split) > 1))
        remarks = "; ".join(entry["remark"] for entry in changes if entry.get("remark"))
        clauses += f", where {remarks}" if remarks else ""
        sentences.append(f"From {start} with the {NAME} ({metric_label(metric)} on {place}), {clauses}.")
    return sentences


def describe_fit(initial: InitialScores, splits: Mapping[str, ValidationSet], step: int | None) -> list[str]:
    """State for each set of training pairs whether its error fell. `step` is None at the end of training."""
    groups: dict[tuple[str, str, str], dict[Direction, list[str]]] = {}
    for change in initial["changes"]:
        if change["split"].endswith(TRAIN_SUFFIX):
            start, end = (with_unit(change["metric"], mean) for mean in change["means"])
            ends = groups.setdefault((change["split"], change["metric"], start), {})
            course = _direction_of_mean(change)
            preposition = "at" if course == "no different" else "to"
            ends.setdefault(course, []).append(f"{preposition} {end} with {quoted(change['variant'])}")
    sentences = []
    for (split, metric, start), ends in groups.items():
        verbs: dict[Direction, str] = {
            "better": f"fell from {start}",
            "no different": "stayed",
            "worse": f"rose from {start}",
        }
        courses = ", but ".join(
            f"{verb} {list_words(ends[key])}" for key, verb in verbs.items() if key in ends
        )
        subject = f"By step {step}, the" if step else "The"
        sentences.append(
            f"{subject} training error ({metric_label(metric)} on {_name_pairs(split, splits)}) {courses}."
        )
    return sentences


def _name_pairs(split: str, splits: Mapping[str, ValidationSet]) -> str:
    pairs = splits[split]["pairs"]
    return f"the {counted(pairs, 'training pair')}" if pairs and split.endswith(TRAIN_SUFFIX) else split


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


def _clauses(changes: Sequence[JointComparison], is_everyone: bool) -> Iterator[str]:
    for entry in changes:
        if direction(entry) == "trade":
            end = with_unit(entry["metric"], entry["means"][1])
            yield f"{quoted(entry['variant'])} ends at {end} ({entry['outcome']})"
    for outcome in ("worse", "no different", "better"):
        group = [entry for entry in changes if direction(entry) == outcome]
        if not group:
            continue
        ends = [with_unit(entry["metric"], entry["means"][1]) for entry in group]
        subject, details = list_words([quoted(entry["variant"]) for entry in group]), [list_words(ends)]
        is_all = is_everyone and len(group) == len(changes)
        if len(group) > MAX_LISTED:
            low, *_, high = (end for _, end in sorted(zip((e["means"][1] for e in group), ends, strict=True)))
            subject, details = f"{len(group)} variants", [f"{low} to {high}"]
        elif is_all:
            details = [
                ", ".join(f"{quoted(entry['variant'])} {end}" for entry, end in zip(group, ends, strict=True))
            ]
        if undecided := [
            quoted(entry["variant"]) for entry in group if entry["interval"] and entry["reason"]
        ]:
            names = list_words(undecided) if len(undecided) <= MAX_LISTED else f"{len(undecided)} of them"
            who = "" if len(undecided) == len(group) else f" for {names}"
            details.append(f"the change from the start is not significant{who}")
        elif not all(entry["interval"] for entry in group):
            details.append("significance not tested")
        verb = f"ends {outcome} than it" if is_all or len(group) == 1 else f"end {outcome} than they"
        yield f"{'every variant' if is_all else subject} {verb} began ({'; '.join(details)})"
