"""Summarize a comparison of runs: means over seeds, differences with intervals, and the verdict.

The report shows only numbers from this summary, and interrupting a run changes none of them. `records.py`
describes its fields.
"""

import errno
import json
import math
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain
from pathlib import Path
from typing import Any

from semraft.config.loss_warmup import describe_idle_terms
from semraft.notices import warn
from semraft.results.analysis.break_wording import (
    describe_broken,
    describe_recovered,
    describe_worse_validations,
)
from semraft.results.analysis.breakdown import Breakdown, find_breakdown
from semraft.results.analysis.comparability import (
    count_runs,
    find_duplicate_seeds,
    find_unpaired_runs,
    pair_runs,
    require_one_protocol,
    without_fingerprints,
)
from semraft.results.analysis.conclusion import METRIC, judged, name_variants
from semraft.results.analysis.earlier_run import as_validated_at
from semraft.results.analysis.further_outcomes import compare_pairs
from semraft.results.analysis.headline import describe_breakdown, headline
from semraft.results.analysis.idle_terms import warmups_of
from semraft.results.analysis.initial import (
    compare_with_initial,
    describe_changes,
    describe_fit,
    direction,
    scored_starts,
)
from semraft.results.analysis.inputs import (
    describe_versions,
    have_same_validation,
    with_study_weights,
)
from semraft.results.analysis.introduction import default_question, describe_setup
from semraft.results.analysis.label_claims import compare_with_controls, describe_labels, pair_with_controls
from semraft.results.analysis.metric_names import require_deciding_metric, weighted_metrics
from semraft.results.analysis.outcome import Outcome, find_outcomes
from semraft.results.analysis.paired_effects import compare_variant
from semraft.results.analysis.records import Comparison, Summary, ValidationSet
from semraft.results.analysis.runs import Run, complete_objects, describe_dead_terms, health_of, load_run
from semraft.results.analysis.steps import compare_each_step, require_step, validated_steps
from semraft.results.analysis.study_file import (
    DEFAULT_METRIC,
    RUNS,
    SPLIT_TITLES,
    read_study,
    references_of,
    selected_variants,
)
from semraft.results.analysis.study_runs import as_planned, protocol_of, with_moved_starts
from semraft.results.analysis.study_verdict import verdict
from semraft.results.analysis.variants import Counted, comparable, mean_metrics, variants
from semraft.results.analysis.wording import terms_of, weighted_classes
from semraft.runs.directory import CONFIG, ENVIRONMENT
from semraft.runs.scores import HEAD_TITLES
from semraft.runs.study_layout import read_inputs
from semraft.storage.atomic import json_ready, write_text

SUMMARY = "summary.json"


class NothingToCompare(ValueError):
    """A study has no finished run, or none of a variant that the others are compared with."""


def finished_runs(study: Path) -> list[Run]:
    """Load the runs of a study that have completed their last step and validation, ordered by variant.

    Raises:
        ValueError: There is no study.json, or a file of a run is corrupt.
    """
    return [run for run in _begun_runs(study) if is_finished(run)]


def broken_unfinished_runs(study: Path, numbers: Summary) -> list[Run]:
    """Load the runs that a study's summary leaves out because they broke before their last step."""
    broken = {f"{entry['variant']}-seed{entry['seed']}" for entry in numbers["broken"]}
    names = broken.intersection(numbers["missing"])
    return [run for run in _begun_runs(study) if run.path.name in names] if names else []


def is_finished(run: Run) -> bool:
    """Return whether a run has completed its last step and its last validation."""
    if run.environment.get("data", {}).get("validation") and not run.splits:
        return False
    return run.last_step >= run.steps and all(run.final(split)[0] >= run.steps for split in run.splits)


def _begun_runs(study: Path) -> list[Run]:
    begun = [path for path in run_folders(study) if all((path / n).is_file() for n in (CONFIG, ENVIRONMENT))]
    runs = [with_study_weights(load_run(path)) for path in begun]
    return as_planned(with_moved_starts(runs, study), read_study(study))


def _runs_at(runs: Sequence[Run], step: int) -> list[Run]:
    """Return the runs that were validated at a step, including those that failed later or still train."""
    require_step(runs, step)
    return [as_validated_at(run, step) for run in runs if step in validated_steps(run)]


def default_metric(runs: Sequence[Run]) -> str:
    """Return the EPE, or the main score of the heads if no run trains its flow."""
    if not all(run.is_flow_frozen for run in runs):
        return DEFAULT_METRIC
    scored = {name for run in runs for split in run.splits for name in run.final(split)[1]}
    return next((name for name in HEAD_TITLES if name in scored), DEFAULT_METRIC)


def summarize_study(study: Path, step: int | None = None, store: bool = True) -> tuple[list[Run], Summary]:
    """Write the summary.json of a study, and return the finished runs and the summary.

    Paths in the summary are relative to the study. Unfinished runs are listed under `missing`. With `step`,
    the validations at that step are compared, and summary.json keeps the study's own result. If runs broke
    and no reference has finished, that result is the last validation before they broke. Without `store`,
    nothing is written.

    Raises:
        ValueError: There is no study.json or no finished run, several variants have no finished base, or
            the runs have different protocols.
    """
    described = read_study(study)
    against = references_of(described)
    titles = SPLIT_TITLES.get(described["name"], {})
    begun = _begun_runs(study) if step is None else _runs_at(_begun_runs(study), step)
    runs = [run for run in begun if step is not None or is_finished(run)]
    metric = default_metric(runs or begun) if described["metric"] == DEFAULT_METRIC else described["metric"]
    planned_base = _choose_base(begun, described) or described["base"]
    breakdown = find_breakdown(begun, planned_base, against, metric, len(described["seeds"]))
    shown_step = step
    if not _choose_base(runs, described) and breakdown.step and breakdown.outcomes:
        shown_step = breakdown.step
        runs = _runs_at(begun, shown_step)
    if not (base := _choose_base(runs, described)):
        lack = f"no run of {described['base']!r} to compare with" if runs else "no run has finished yet"
        broken = " ".join(describe_broken(breakdown, titles))
        raise NothingToCompare(f"{study}: {lack}. {broken}" if broken else f"{study}: {lack}")
    protocol = protocol_of(described, runs)
    require_one_protocol(runs, protocol)
    numbers = compare(
        runs, protocol, base, against, metric, scored_starts(study), shown_step, titles, breakdown
    )
    compared = numbers["against"] or {outcome.variant: outcome.against for outcome in breakdown.outcomes}
    numbers["question"] = described["question"] or default_question(described["about"], compared)
    numbers["note"] = described.get("note", "")
    for entry in numbers["runs"]:
        entry["path"] = Path(entry["path"]).relative_to(study).as_posix()
    finished = {run.path for run in runs}
    numbers["missing"] = [path.name for path in run_folders(study) if path not in finished]
    if unfinished := [name.rpartition("-seed")[0] for name in numbers["missing"]]:
        # The seeds that survive can look better than a variant is.
        scope = " of the final scores" if breakdown.outcomes and not shown_step else ""
        left_out = f" Failed or unfinished runs of {name_variants(unfinished)} are left out{scope}."
        numbers["verdict"]["headline"] += left_out
        numbers["verdict"]["answer"] += left_out
    numbers["changes"] = read_inputs(study).get("changes", [])
    if store and step is None:
        _store(study / SUMMARY, numbers)
    return runs, numbers


def _store(path: Path, numbers: Summary) -> None:
    try:
        write_text(path, json.dumps(numbers, indent=1, allow_nan=False) + "\n")
    except OSError as error:
        if error.errno not in (errno.EACCES, errno.EPERM, errno.EROFS):
            raise
        warn(f"{path} is not updated, because the study is read-only")


def _choose_base(runs: Sequence[Run], study: Mapping[str, Any]) -> str | None:
    """Return the base, or a reference if only a part of the study was run. A single variant needs none."""
    present = variants(runs)
    candidates = present if len(present) == 1 else (study["base"], *references_of(study).values())
    return next((name for name in candidates if name in present), None)


def run_folders(study: Path) -> list[Path]:
    """Return the folders of the runs that a study plans, whether or not they exist."""
    described = read_study(study)
    names = [
        f"{variant}-seed{seed}" for variant in selected_variants(described) for seed in described["seeds"]
    ]
    return [study / RUNS / name for name in names]


def compare(
    runs: Sequence[Run],
    protocol: Mapping[str, Any],
    base: str,
    against: Mapping[str, str] | None = None,
    metric: str = DEFAULT_METRIC,
    scored: Sequence[Run] = (),
    step: int | None = None,
    titles: Mapping[str, str] | None = None,
    breakdown: Breakdown | None = None,
) -> Summary:
    """Return the summary of any runs as a JSON value. Runs that are not comparable get no differences.

    Args:
        protocol: The configuration fields that all runs share.
        base: The variant that the others are compared with.
        against: The reference of each variant that is not compared with `base`.
        scored: Runs that have only scored their initial weights.
        step: The step that the user has selected. The runs must come from `at_step`.
        titles: The words that replace the names of validation sets in the headline.
        breakdown: What broke in a study, including its unfinished runs. Default: what broke among `runs`.

    Raises:
        ValueError: No run belongs to `base`, or `metric` cannot decide a comparison.
    """
    require_deciding_metric(metric, "metric")
    complete_objects([*runs, *scored], metric)
    breakdown = breakdown or find_breakdown(runs, base, against or {}, metric)
    runs = [breakdown.mark(run) for run in runs]
    groups = variants(runs)
    if base not in groups:
        raise ValueError(f"no run of {base!r} to compare with: the variants are {', '.join(groups)}")
    references = {name: (against or {}).get(name, base) for name in groups if name != base}
    duplicate_seeds = list(find_duplicate_seeds(groups))
    unpaired_runs = list(find_unpaired_runs(groups, references))
    counted = count_runs(groups)
    paired = {name: pair_runs(counted, name, reference) for name, reference in references.items()}
    splits: dict[str, ValidationSet] = {}
    comparisons: list[Comparison] = []
    tested_splits = []
    for split in dict.fromkeys(split for run in runs for split in run.splits):
        sizes = {len(run.validation(split).get("ids", ())) for run in runs if split in run.splits} - {0}
        is_comparable = comparable(runs, split)
        splits[split] = {"pairs": sizes.pop() if len(sizes) == 1 else None, "comparable": is_comparable}
        if is_comparable or (against is not None and _with_same_pairs(runs, [split])):
            tested_splits.append(split)
            # A study may give its variants different numbers of steps.
            testable = {
                name: pairs for name, pairs in paired.items() if comparable(list(chain(*pairs)), split)
            }
            effects = [
                compare_variant(name, references[name], split, pairs) for name, pairs in testable.items()
            ]
            comparisons += judged(list(chain(*effects)), metric)
    weighted = _weighted_metrics(runs, comparisons)
    outcomes = find_outcomes(comparisons, metric, weighted)
    pairings = pair_with_controls(outcomes, counted, base)
    others = [(name, base) for name, reference in references.items() if reference != base]
    others += [
        (name, pairing.partial_control) for name, pairing in pairings.items() if pairing.partial_control
    ]
    further = [
        outcome
        for split in tested_splits
        for outcome in compare_pairs(others, split, counted, metric, weighted)
    ]
    tests = list(compare_with_controls([*outcomes, *further], pairings, counted, metric, weighted))
    named = [(name, run) for name, group in groups.items() for run in group]
    numbers: Summary = {
        "question": default_question("", references),
        "setup": describe_setup(groups, metric, outcomes),
        "protocol": dict(protocol),
        "base": base,
        "against": references,
        "variants": {name: [run.seed for run in group] for name, group in groups.items()},
        "splits": splits,
        "verdict": verdict(comparisons, base, any(paired.values()), metric, weighted, further),
        "runs": [
            {
                "variant": name,
                "seed": run.seed,
                "path": str(run.path),
                "split": split,
                "step": run.final(split)[0],
                "counted": counted[name].get(run.seed) is run,
                "metrics": run.final(split)[1],
            }
            for split in splits
            for name, run in named
            if split in run.splits
        ],
        "means": [mean for split in splits for mean in mean_metrics(split, counted)],
        "comparisons": comparisons,
        "initial": compare_with_initial(counted, splits, [base, *references.values()], metric, scored),
        "pairs": [entry for split in splits for entry in _pair_entries(split, counted, references)],
        "duplicate_seeds": [duplicate._asdict() for duplicate in duplicate_seeds],
        "unpaired_runs": [unpaired._asdict() for unpaired in unpaired_runs],
        "not_healthy": [
            {
                "variant": name,
                "seed": run.seed,
                "state": health.state,
                "first_step": health.first_step,
                "cause": health.causes[0].name if health.causes else None,
            }
            for name, run in named
            if run.verdict and (health := health_of(run)).state != "healthy"
        ],
        "without_fingerprints": without_fingerprints(runs),
        "step": step if any(run.steps != step for run in runs) else None,
        "by_step": list(compare_each_step(paired, references, _with_same_pairs(runs, list(splits)), metric)),
        "controls": [test.to_json() for test in tests],
        "further": [{**outcome.deciding, **outcome.to_json()} for outcome in further],
        "versions": list(describe_versions(runs).values()),
        "dead_terms": [f"{run.name}: {text}" for run in runs for text in _describe_unused_terms(run)],
        "broken": list(breakdown.broken.values()),
        "recovered": breakdown.recovered,
        "worse_validations": breakdown.worse_validations,
        "before_break": breakdown.before_to_json(),
    }
    for result, outcome in zip(numbers["verdict"]["results"], outcomes, strict=True):
        pairing = pairings[outcome.variant]
        result["differs"] = pairing.differs
        result["control"] = pairing.control
        result["labels"] = describe_labels(outcome, pairing, tests)
    # If the runs train on a few pairs and are scored on them, the first question is whether they fit them.
    has_few_pairs = all(run.config.get("data.train_pairs") for run in runs)
    fit = describe_fit(numbers["initial"], splits, numbers["step"]) if has_few_pairs else []
    _complete_answer(numbers, further, bool(fit))
    numbers = json_ready(numbers)
    numbers["verdict"]["headline"] = headline(numbers, [*outcomes, *further], tests, titles or {})
    _frame_answer(numbers, fit, breakdown, titles or {})
    return numbers


def _frame_answer(
    numbers: Summary, fit: Sequence[str], breakdown: Breakdown, titles: Mapping[str, str]
) -> None:
    """Begin each form of the answer with the fit and the broken runs, and end it with the lesser findings."""
    answer = numbers["verdict"]
    if answer["checks_fit"]:  # A single seed allows no comparison, before a break or after it.
        opening = [*fit, *describe_broken(breakdown, titles)]
    else:
        opening = [*fit, *describe_breakdown(breakdown, numbers["base"], titles)]
        if breakdown.step and breakdown.step == numbers["step"]:
            answer["headline"] = "Too few runs have finished to compare them, so the report shows that step."
    closing = [*describe_worse_validations(breakdown, titles, bool(fit)), *describe_recovered(breakdown)]
    answer["sentences"] = [*opening, *answer["sentences"], *closing]
    for form in ("headline", "answer", "text"):
        answer[form] = " ".join(filter(None, [*opening, answer[form], *closing]))


def _describe_unused_terms(run: Run) -> list[str]:
    return describe_dead_terms(run) + describe_idle_terms(warmups_of(run), run.result_step or run.last_step)


def _weighted_metrics(runs: Sequence[Run], comparisons: Sequence[Comparison]) -> list[str]:
    """Return the compared metrics of the classes that `class-weight` names in any of the runs."""
    compared = list(dict.fromkeys(entry["metric"] for entry in comparisons))
    terms = [term for run in runs if (term := terms_of(run).get("class-weight"))]
    return list(
        dict.fromkeys(name for term in terms for name in weighted_metrics(weighted_classes(term), compared))
    )


def _with_same_pairs(runs: Sequence[Run], splits: Sequence[str]) -> list[str]:
    """Return the validation sets that have the same pairs, data and ground truth in all runs."""
    return [split for split in splits if have_same_validation(runs, split)]


def _complete_answer(numbers: Summary, further: Sequence[Outcome], states_fit: bool) -> None:
    """Extend the verdict with what it shows about labels and about the initial weights."""
    conclusion, splits = numbers["verdict"], numbers["splits"]
    changes = {(entry["variant"], entry["split"]): entry for entry in numbers["initial"]["changes"]}
    for result in conclusion["results"]:
        change = changes.get((result["variant"], result["split"]))
        result["from_initial"] = direction(change) if change else None
        result["text"] = " ".join(filter(None, [result["text"], result["differs"], result["labels"]]))
    conclusion["initial"] = describe_changes(numbers["initial"], splits)
    # A control matters for the answer if it was tested, or if its absence leaves a gain unexplained.
    conclusion["labels"] = [
        r["labels"] for r in conclusion["results"] if r["labels"] and (r["control"] or r["better_in"])
    ]
    conclusion["checks_fit"] = states_fit and all(len(seeds) == 1 for seeds in numbers["variants"].values())
    comparing = [] if conclusion["checks_fit"] else [conclusion["answer"]]
    remarks = [*conclusion["initial"], *conclusion["labels"]]
    conclusion["sentences"] = comparing + remarks if len(numbers["variants"]) > 1 else remarks
    conclusion["answer"] = " ".join(comparing + remarks)
    texts = [result["text"] for result in conclusion["results"]]
    texts += [f"On {outcome.split}, {outcome.statement}." for outcome in further]
    conclusion["text"] = " ".join([*(texts or [conclusion["text"]]), *conclusion["initial"]])


def _pair_entries(split: str, counted: Counted, references: Mapping[str, str]) -> Iterator[dict[str, Any]]:
    """Yield for each validation pair the mean EPE of every variant and its difference from the reference."""
    scored = {name: [run for run in runs.values() if split in run.splits] for name, runs in counted.items()}
    scenes = next((runs[0].scenes for runs in scored.values() if runs), {})
    for pair in [pair for pair in scenes if pair[0] == split]:
        mean = {}
        for name, runs in scored.items():
            values = [run.per_sample.get(pair, {}).get(METRIC, math.nan) for run in runs]
            if values and all(map(math.isfinite, values)):
                mean[name] = sum(values) / len(values)
        difference = {
            name: mean[name] - mean[reference]
            for name, reference in references.items()
            if name in mean and reference in mean
        }
        if mean:
            entry = {"id": pair[1], "split": split, "scene": scenes[pair]}
            yield {**entry, METRIC: mean, "difference": difference}
