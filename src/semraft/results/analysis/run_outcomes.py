"""The outcome of each planned run, and the outcomes behind a mean or a comparison."""

from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress

from semraft.results.analysis.curve_facts import date_run, find_facts, list_worse_scores
from semraft.results.analysis.records import Backing, CurveFacts, CurveResult, RunKind, RunOutcome, WorseScore
from semraft.results.analysis.runs import Run, is_finished
from semraft.results.analysis.variants import quoted
from semraft.results.diagnosis.causes import CAUSES
from semraft.results.diagnosis.diagnose import diagnose
from semraft.runs.directory import PULSE
from semraft.runs.evidence import collect_evidence, find_halt
from semraft.runs.outcome import BROKEN, DOUBTFUL, Outcome, explain, find_outcome
from semraft.runs.schema import TRAIN_SUFFIX
from semraft.storage.records import DamagedFile

DOUBTS = {"unlearned": "did not beat zero flow", "suspected": "got worse"}


def judge_run(run: Run) -> Outcome:
    """Return the outcome of a run, as far as it is loaded."""
    halt = find_halt(run.verdict, run.logged.get("train", {}))
    return find_outcome(collect_evidence(run.config, run.logged, run.fixed_pairs, halt))


def describe_missing(variant: str, seed: int) -> RunOutcome:
    """Return the record of a planned run that has not begun."""
    return RunOutcome(
        run=f"{variant}-seed{seed}",
        variant=variant,
        seed=seed,
        kind="missing",
        first_step=None,
        healthy_step=None,
        splits=[],
        finished=False,
        counted=False,
        matched=False,
        curves={},
        worse_scores=[],
        reason="",
        cause=None,
        findings=[],
        awaits_experiments=False,
    )


def describe_facts(run: Run, variant: str) -> RunOutcome:
    """Return the record of a run of other code, which has no outcome."""
    record = describe_missing(variant, run.seed)
    record["run"] = run.name
    record["kind"] = None
    record["finished"] = True
    record["facts"] = find_facts(run)
    record["earlier_attempts"] = list(map(find_facts, run.earlier_attempts))
    record["worse_scores"] = list(list_worse_scores(record["facts"]))
    record["first_step"], record["healthy_step"] = date_run(run, record["facts"])
    return record


def describe_outcome(run: Run, variant: str, outcome: Outcome) -> RunOutcome:
    """Return the record of a run that has begun."""
    has_finished = run.result_step is not None or is_finished(run)
    record = describe_missing(variant, run.seed)
    record["run"] = run.name
    record["kind"] = "unfinished" if outcome.kind == "sound" and not has_finished else outcome.kind
    record["first_step"] = outcome.first_step
    record["healthy_step"] = outcome.healthy_step
    held_out = [split for split in run.splits if not split.endswith(TRAIN_SUFFIX)]
    every = held_out if outcome.kind in BROKEN else run.splits
    record["splits"] = list(outcome.splits) if len(outcome.splits) < len(every) else []
    record["finished"] = has_finished
    record["curves"] = {
        name: CurveResult(
            start=course.start,
            start_step=course.start_step,
            best=course.best,
            best_step=course.best_step,
            last=course.last,
            last_step=course.last_step,
            onset=course.onset,
            zero_flow_ratio=course.zero_flow_ratio,
            worsened=name in outcome.worsened,
            stays_high=course.stays_high,
        )
        for name, (course, *_) in outcome.scores.items()
    }
    # The high learning rate of an unfinished run explains a mild rise.
    if has_finished or outcome.worsened:
        record["worse_scores"] = [
            WorseScore(
                curve=name,
                metric=course.metric,
                healthy_step=course.healthy_step,
                first_step=onset.first_step,
                best=course.best,
                last=course.last,
            )
            for name, course, onset in outcome.worse_scores
        ]
    record["reason"] = explain(outcome) if outcome.kind != "sound" else ""
    if outcome.kind != "sound" or outcome.risen_splits or run.verdict.get("state", "healthy") != "healthy":
        _add_diagnosis(record, run)
    return record


def _add_diagnosis(record: RunOutcome, run: Run) -> None:
    """Add what `semraft diagnose` shows. Without the run's statistics, a stored cause stands in."""
    with suppress(DamagedFile, ValueError):
        if (run.path / PULSE).is_file():
            diagnosis = diagnose(run.path, step=run._end_step)
            record["cause"] = diagnosis.cause
            record["findings"] = diagnosis.findings
            record["awaits_experiments"] = bool(diagnosis.command)
            return
    # Up to release 0.20.0, a verdict without a violated invariant lists its symptoms as causes.
    if cause := next((cause for cause in run.verdict.get("causes") or () if cause["name"] in CAUSES), None):
        record["cause"] = {"name": cause["name"].replace("-", " "), "evidence": cause.get("evidence", "")}


def is_broken(outcome: RunOutcome) -> bool:
    """Return whether a run broke at any step. It is then broken on all data, whichever set showed it."""
    return outcome["kind"] in BROKEN


def is_pending(outcome: RunOutcome) -> bool:
    """Return whether a run has neither finished nor failed."""
    return not (outcome["finished"] or is_broken(outcome))


def find_worsened(outcome: RunOutcome) -> list[str]:
    """Return the curves of a run that have a rise which overfitting does not explain."""
    return [name for name, curve in outcome["curves"].items() if curve["worsened"]]


def cited_curves(outcomes: Sequence[RunOutcome]) -> list[tuple[str, str]]:
    """Return the set and the metric of each curve that the answer names as worse or as not finite.

    The set is a validation set, `training pairs` for semraft's fixed pairs, or `train` for the batches of
    other code. The `worse_scores` of a run have the step of each rise, on that curve's own axis.
    """
    cited = [each for outcome in outcomes for each in (*outcome["worse_scores"], *find_not_finite(outcome))]
    return list(dict.fromkeys((each["curve"], each["metric"]) for each in cited))


def find_not_finite(outcome: RunOutcome) -> list[CurveFacts]:
    """Return the curves of other code that end with values that are not finite."""
    return [facts for facts in outcome.get("facts", ()) if "not_finite_step" in facts]


def name_flaw(outcome: RunOutcome) -> str:
    """Return the words that mark a run in a table or a legend, or "" if there is nothing to mark."""
    if outcome["kind"] is None:
        return "not finite" if find_not_finite(outcome) else "got worse" * bool(outcome["worse_scores"])
    return "" if outcome["kind"] in ("sound", "recovered") else outcome["kind"]


def find_broken_by(outcomes: Sequence[RunOutcome], step: int) -> list[RunOutcome]:
    """Return the runs that had broken by a step."""
    return [outcome for outcome in filter(is_broken, outcomes) if (outcome["first_step"] or 0) <= step]


def describe_backing(outcomes: Sequence[RunOutcome], split: str, step: int) -> Backing:
    """Return the fields of a mean or a comparison at a step, given all planned runs of its variants."""
    by_variant: dict[str, list[RunOutcome]] = {}
    for outcome in outcomes:
        by_variant.setdefault(outcome["variant"], []).append(outcome | {"kind": _kind_on(outcome, split)})
    clauses = []
    for variant, planned in by_variant.items():
        for count, predicate in _count_flaws(planned, step):
            subject = f"{count} of {len(planned)} seeds" if len(planned) > 1 else "the only seed"
            clauses.append(f"{subject} of {quoted(variant)} {predicate}")
    kinds = {variant: [outcome["kind"] for outcome in planned] for variant, planned in by_variant.items()}
    return Backing(run_outcomes=kinds, remark="; ".join(clauses))


def _kind_on(outcome: RunOutcome, split: str) -> RunKind:
    """Confine a doubt to the sets that show it, because a healthy run may not suit one of them."""
    if outcome["kind"] not in DOUBTFUL or not outcome["splits"] or split in outcome["splits"]:
        return outcome["kind"]
    if split in find_worsened(outcome):
        return "suspected"
    return "sound" if outcome["finished"] else "unfinished"


def _count_flaws(planned: Sequence[RunOutcome], step: int) -> Iterator[tuple[int, str]]:
    if broken := list(filter(is_broken, planned)):
        kinds = ", ".join(sorted({str(outcome["kind"]) for outcome in broken}))
        yield len(broken), f"broke{'' if find_broken_by(broken, step) else ' later'} ({kinds})"
    for kind, predicate in DOUBTS.items():
        if count := sum(outcome["kind"] == kind for outcome in planned):
            yield count, predicate
    states = Counter(
        "missing" if outcome["kind"] == "missing" else "not counted" if outcome["finished"] else "unfinished"
        for outcome in planned
        if not (is_broken(outcome) or (outcome["finished"] and outcome["counted"]))
    )
    for word, count in sorted(states.items()):
        yield count, f"{'is' if count == 1 else 'are'} {word}"
