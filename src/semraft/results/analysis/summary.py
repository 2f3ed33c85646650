"""Summarize a comparison of runs: means over seeds, differences with intervals, and the verdict.

The report shows only numbers from this summary, and interrupting a run changes none of them. `records.py`
describes its fields.
"""

import errno
import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from semraft.config.loss_warmup import describe_idle_terms
from semraft.results.analysis.answer import answer_lines, describe_progress, write_rows
from semraft.results.analysis.breakdown import Breakdown, find_breakdown
from semraft.results.analysis.caveats import Caveat, store_caveats
from semraft.results.analysis.comparability import (
    count_runs,
    find_duplicate_seeds,
    find_unpaired_runs,
    pair_runs,
    require_one_protocol,
    without_fingerprints,
)
from semraft.results.analysis.idle_terms import warmups_of
from semraft.results.analysis.initial import compare_with_initial, direction
from semraft.results.analysis.inputs import describe_versions, validation_difference
from semraft.results.analysis.introduction import default_question, describe_setup, title_generated
from semraft.results.analysis.joint_tests import (
    compare_jointly,
    compare_paired,
    join_comparisons,
    pair_variants,
)
from semraft.results.analysis.label_claims import (
    Pairing,
    compare_with_controls,
    describe_labels,
    pair_with_controls,
)
from semraft.results.analysis.means import mark_best, mean_metrics
from semraft.results.analysis.metric_names import require_deciding_metric
from semraft.results.analysis.records import (
    Comparison,
    InitialScores,
    JointComparison,
    Result,
    Summary,
    ValidationSet,
)
from semraft.results.analysis.run_findings import describe_runs
from semraft.results.analysis.run_outcomes import is_broken
from semraft.results.analysis.runs import Run, complete_objects, describe_dead_terms
from semraft.results.analysis.study_file import DEFAULT_METRIC, ON_GENERATED_FRAMES, read_study
from semraft.results.analysis.study_runs import protocol_of
from semraft.results.analysis.study_selection import Selection
from semraft.results.analysis.variants import comparable, variants
from semraft.runs.code import describe_outdated, find_outdated
from semraft.runs.cut_files import describe_cut_files
from semraft.runs.schema import TRAIN_SUFFIX
from semraft.runs.study_layout import STUDY, read_inputs, study_of
from semraft.storage.atomic import json_ready, write_text
from semraft.storage.checksums import is_whole
from semraft.storage.identity import ACCEPTS_EDITS
from semraft.storage.pages.places import hide_places
from semraft.system.notices import warn

SUMMARY = "summary.json"
_BROKEN_KEYS = ("variant", "seed", "kind", "first_step", "splits")


class NothingToCompare(ValueError):
    """A study has no finished run, or none of a variant that the others are compared with."""


def summarize_selection(study: Path, selection: Selection, store: bool) -> tuple[list[Run], Summary]:
    """Return the selected runs of a study and their summary, in which paths are relative to the study.

    Raises:
        ValueError: No run has finished, several variants have no finished base, or the runs have different
            protocols.
    """
    described = read_study(study)
    runs = selection.runs
    breakdown = selection.breakdown
    if selection.base is None:
        raise _explain_lack(str(study), described["base"], selection)
    protocol = protocol_of(described, runs)
    require_one_protocol(runs, protocol)
    numbers = compare(
        runs,
        protocol,
        selection.base,
        selection.against,
        selection.metric,
        selection.scored,
        selection.step,
        breakdown,
    )
    earlier = (
        {test["variant"]: test["against"] for test in breakdown.before["results"]} if breakdown.before else {}
    )
    numbers["question"] = described["question"] or default_question(
        described["about"], numbers["against"] or earlier
    )
    numbers["note"] = described.get("note", "")
    for entry in numbers["runs"]:
        entry["path"] = Path(entry["path"]).relative_to(study).as_posix()
    numbers["missing"] = list(selection.missing)
    numbers["cut_files"] = list(selection.cut_files)
    inputs = read_inputs(study)
    numbers["changes"] = [change for change in inputs.get("changes", []) if change != inputs.get("outdated")]
    outdated = find_outdated(study)
    numbers["outdated"] = describe_outdated(study, outdated) if outdated and not ACCEPTS_EDITS.get() else ""
    accepted = [run.environment.get("accepted_edits", []) for run in runs]
    if files := sorted(set[str]().union(*accepted, *(outdated.values() if ACCEPTS_EDITS.get() else ()))):
        numbers["changes"].append(f"you have accepted a later edit of {', '.join(files)} as harmless")
    conclude(runs, numbers)
    if store:
        _store(study / SUMMARY, numbers)
    return runs, numbers


def summarize_folders(folders: Sequence[Path], selection: Selection) -> Summary:
    """Return the summary of the result of `select_folders`, or raise NothingToCompare."""
    runs = selection.runs
    base = selection.base or ""
    if base not in variants(runs):
        raise _explain_lack(", ".join(map(str, folders)), base, selection)
    numbers = compare(
        runs, {}, base, None, selection.metric, selection.scored, selection.step, selection.breakdown
    )
    numbers["cut_files"] = list(selection.cut_files)
    further = []
    if studies := [folder for folder in folders if is_whole(folder / STUDY)]:
        numbers["missing"] = list(selection.missing)
        numbers["outdated"] = next(
            filter(None, (read_inputs(study).get("outdated") for study in studies)), ""
        )
    elif selection.missing:
        text = f"Runs without scores at step {selection.step} have only their curves"
        further.append(Caveat("warning", f"{text}: {', '.join(selection.missing)}."))
    conclude(runs, numbers, *further)
    return numbers


def _explain_lack(place: str, base: str, selection: Selection) -> NothingToCompare:
    lack = f"no run of {base!r} to compare with" if selection.runs else "no run has finished yet"
    outcomes = list(selection.breakdown.run_outcomes.values())
    broken = describe_runs(outcomes, _find_titles([*selection.runs, *selection.unfinished]))
    progress = (
        [describe_cut_files(selection.cut_files)] if selection.cut_files else describe_progress(outcomes)
    )
    return NothingToCompare(" ".join([f"{place}: {lack}.", *progress, *broken]))


def _find_titles(runs: Sequence[Run]) -> dict[str, str]:
    generated: dict[str, bool] = {}
    for run in runs:
        study = study_of(run.path)
        assumed = ON_GENERATED_FRAMES.get(read_study(study)["name"]) if study else None
        recorded = run.environment.get("data", {}).get("validation", {})
        generated |= {
            split: recorded.get(split, {}).get("generated", split == assumed) for split in run.splits
        }
    return title_generated(generated)


def conclude(runs: Sequence[Run], numbers: Summary, *further: Caveat) -> None:
    """Write the answer and the caveats into a summary whose other entries are complete."""
    numbers["verdict"]["headline"] = " ".join(answer_lines(numbers))
    store_caveats(runs, numbers, *further)


def _store(path: Path, numbers: Summary) -> None:
    try:
        write_text(path, json.dumps(hide_places(numbers), indent=1, allow_nan=False) + "\n")
    except OSError as error:
        if error.errno not in (errno.EACCES, errno.EPERM, errno.EROFS):
            raise
        warn(f"{path} is not updated, because the study is read-only")


def compare(
    runs: Sequence[Run],
    protocol: Mapping[str, Any],
    base: str,
    against: Mapping[str, str] | None = None,
    metric: str = DEFAULT_METRIC,
    scored: Sequence[Run] = (),
    step: int | None = None,
    breakdown: Breakdown | None = None,
) -> Summary:
    """Return the summary of any runs as a JSON value. Runs that are not comparable get no differences.

    Args:
        protocol: The configuration fields that all runs share.
        base: The variant that the others are compared with.
        against: The reference of each variant that is not compared with `base`.
        scored: Runs that have only scored their initial weights.
        step: The step that the user has selected. The runs must come from `as_validated_at`.
        breakdown: The outcomes of all runs of a study, including those that are left out. Default: the
            outcomes of `runs`.

    Raises:
        ValueError: No run belongs to `base`, or `metric` cannot decide a comparison.
    """
    require_deciding_metric(metric, "metric")
    complete_objects([*runs, *scored], metric)
    breakdown = breakdown or find_breakdown(runs, base, against or {}, metric)
    groups = breakdown.attach(variants(runs))
    if base not in groups:
        raise ValueError(f"no run of {base!r} to compare with: the variants are {', '.join(groups)}")
    references = {name: (against or {}).get(name, base) for name in groups if name != base}
    counted = count_runs(groups)
    paired = {names: pair_runs(counted, *names) for names in references.items()}
    splits: dict[str, ValidationSet] = {}
    comparisons: list[Comparison] = []
    tested_splits = []
    for split in dict.fromkeys(split for run in runs for split in run.splits):
        sizes = {len(run.validation(split).get("ids", ())) for run in runs if split in run.splits} - {0}
        is_comparable = comparable(runs, split)
        splits[split] = {"pairs": sizes.pop() if len(sizes) == 1 else None, "comparable": is_comparable}
        if is_comparable or (against is not None and not validation_difference(runs, split)):
            tested_splits.append(split)
            comparisons += compare_paired(pair_variants(paired, split, counted), split, metric)
    outcomes = join_comparisons(comparisons, metric)
    pairings = pair_with_controls(references, counted, base, breakdown.planned_settings)
    others = [(name, base) for name, reference in references.items() if reference != base]
    others += [
        (name, pairing.partial_control) for name, pairing in pairings.items() if pairing.partial_control
    ]
    further = [
        outcome
        for split in tested_splits
        for outcome in compare_jointly(pair_variants(others, split, counted), split, metric)
    ]
    tests = [
        test
        for split in tested_splits
        for test in compare_with_controls(
            [*outcomes, *further], pairings, counted, split, breakdown.planned_base or base, metric, scored
        )
    ]
    named = [(name, run) for name, group in groups.items() for run in group]
    run_outcomes = breakdown.count(groups)
    matched = {
        name: {seed: run for seed, run in group.items() if run_outcomes[run.path]["matched"]}
        for name, group in counted.items()
    }
    initial = compare_with_initial(counted, matched, splits, [base, *references.values()], metric, scored)
    # If single runs train on a few pairs and are scored on them, the question is whether they fit them.
    checks_fit = (
        all(run.config.get("data.train_pairs") for run in runs)
        and all(len(group) == 1 for group in groups.values())
        and any(change["split"].endswith(TRAIN_SUFFIX) for change in initial["changes"])
    )
    results = [_result(outcome, pairings[outcome["variant"]], initial) for outcome in outcomes]
    titles = _find_titles(runs)
    broken: list[Mapping[str, Any]] = [entry for entry in run_outcomes.values() if is_broken(entry)]
    numbers: Summary = {
        "question": default_question("", references),
        "setup": describe_setup(groups, metric, outcomes, titles),
        "protocol": dict(protocol),
        "base": base,
        "against": references,
        "variants": {name: [run.seed for run in group] for name, group in groups.items()},
        "splits": splits,
        "split_titles": titles,
        "verdict": {"metric": metric, "results": results, "checks_fit": checks_fit, "headline": ""},
        "runs": [
            {
                "variant": name,
                "seed": run.seed,
                "path": str(run.path),
                "split": split,
                "step": run.final(split)[0],
                "counted": counted[name].get(run.seed) is run,
                "matched": run_outcomes[run.path]["matched"],
                "metrics": run.final(split)[1],
                "kind": breakdown.run_outcomes[run.path]["kind"],
            }
            for split in splits
            for name, run in named
            if split in run.splits
        ],
        "means": [mean for split in splits for mean in mean_metrics(split, counted, matched)],
        "seeds_of_means": sorted({seed for group in matched.values() for seed in group}),
        "comparisons": comparisons,
        "initial": initial,
        "duplicate_seeds": [duplicate._asdict() for duplicate in find_duplicate_seeds(groups)],
        "unpaired_runs": [unpaired._asdict() for unpaired in find_unpaired_runs(groups, references)],
        "without_fingerprints": without_fingerprints(runs),
        "step": step if any(run.steps != step for run in runs) else None,
        "controls": [test.result for test in tests],
        "further": further,
        "versions": list(describe_versions(runs).values()),
        "dead_terms": [f"{run.name}: {text}" for run in runs for text in _describe_unused_terms(run)],
        "broken": [{key: outcome[key] for key in _BROKEN_KEYS} for outcome in broken],
        "before_break": breakdown.before,
        "run_outcomes": list(run_outcomes.values()),
    }
    # The best mean over a part of the seeds may contradict a test over all of them.
    may_rank = all(matched[name].keys() == group.keys() for name, group in counted.items())
    for split in splits:
        if splits[split]["comparable"] and may_rank:
            rivals = (*numbers["initial"]["means"], *numbers["means"])
            mark_best([mean for mean in rivals if mean["split"] == split])
    summary: Summary = json_ready(numbers)
    write_rows(summary, describe_labels(outcomes, pairings, tests))
    conclude(runs, summary)
    return summary


def _result(test: JointComparison, pairing: Pairing, initial: InitialScores) -> Result:
    subject = test["variant"], test["split"]
    change = next((e for e in initial["changes"] if (e["variant"], e["split"]) == subject), None)
    return {
        **test,
        "differs": pairing.differs,
        "control": pairing.control,
        "untested_control": pairing.untested_control,
        "is_control": pairing.is_control,
        "from_initial": direction(change) if change else None,
    }


def _describe_unused_terms(run: Run) -> list[str]:
    return describe_dead_terms(run) + describe_idle_terms(warmups_of(run), run.result_step or run.last_step)
