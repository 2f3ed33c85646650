"""Describe the limits of a comparison, such as different data, unfinished runs or skipped samples.

A summary stores its caveats, and every form shows them. They exclude no run from a comparison.
"""

from collections.abc import Iterable, Sequence
from typing import Literal, NamedTuple

from semraft.config.loss_warmup import describe_idle_terms, describe_untested_terms
from semraft.metrics import split_metric_name
from semraft.results.analysis.answer import WITH_CUT_FILES, group_left_out
from semraft.results.analysis.conclusion import counted, list_words, name_variants
from semraft.results.analysis.earlier_run import schedule_before
from semraft.results.analysis.idle_terms import warmups_of
from semraft.results.analysis.inputs import data_differences
from semraft.results.analysis.metric_names import metric_label
from semraft.results.analysis.records import Summary
from semraft.results.analysis.run_outcomes import is_broken
from semraft.results.analysis.runs import Run, broken_losses, describe_dead_terms
from semraft.results.analysis.variants import covers_same_pixels, quoted
from semraft.runs.cut_files import describe_cut_files
from semraft.runs.data_records import validation_record
from semraft.runs.directory import CONFIG, ENVIRONMENT
from semraft.runs.schema import warnings_of
from semraft.runs.scores import IMAGE_MEAN
from semraft.runs.study_layout import STUDY
from semraft.system.notices import join_some

MAX_NAMED = 10
"""The maximum number of missing runs that a caveat lists. A partly run study can have a hundred of them."""


class Caveat(NamedTuple):
    """A sentence about a limit of a comparison. The level `stop` means that it is not a valid test."""

    level: Literal["stop", "warning", "note"]
    text: str


def store_caveats(runs: Sequence[Run], numbers: Summary, *further: Caveat) -> None:
    """Write the caveats into a summary whose other entries are complete, with the most severe first."""
    every = [*_replicate_caveats(numbers), *_data_caveats(runs)]
    every += [Caveat("stop", text) for text in numbers["versions"]]
    every += [] if numbers["verdict"]["checks_fit"] else _seed_caveats(numbers)
    every += [*_step_caveats(numbers), *_reference_caveats(numbers), *_metric_caveats(numbers)]
    every += _outcome_caveats(numbers)
    every += [Caveat("warning", f"The inputs have changed: {text}.") for text in numbers.get("changes", [])]
    every += [*_run_caveats(runs), *further]
    every.sort(key=lambda caveat: ("stop", "warning", "note").index(caveat.level))
    numbers["warnings"] = [{"level": level, "text": text} for level, text in every]


def warning_texts(numbers: Summary) -> list[str]:
    """Return the caveats that every form shows. Only the page and summary.json also have the notes."""
    return [caveat["text"] for caveat in numbers["warnings"] if caveat["level"] != "note"]


def _run_caveats(runs: Sequence[Run]) -> Iterable[Caveat]:
    semraft_runs = [run for run in runs if not run.is_foreign]
    if len(runs) > max(len(semraft_runs), 1):
        text = "The files of other training code do not show whether the seeds were independent"
        yield Caveat("warning", f"{text}, or in which settings and data the runs differ.")
    for field in ("semraft", "commit", "torch", "device"):
        versions = list(dict.fromkeys(str(run.environment.get(field)) for run in semraft_runs))
        if len(versions) > 1:
            yield Caveat("note", f"The runs differ in {field}: {', '.join(versions)}.")
    updates = list(dict.fromkeys(str(run.config.get("validation_updates")) for run in semraft_runs))
    if len(updates) > 1:
        text = f"The runs were validated with {' and '.join(updates)} iterations"
        yield Caveat("warning", f"{text}, which may explain differences.")
    runs_by_text: dict[str, list[str]] = {}
    for run in runs:
        for text in _about_one(run):
            runs_by_text.setdefault(text, []).append(run.name)
    for text, names in runs_by_text.items():
        who = "Every run" if len(names) == len(runs) > 1 else ", ".join(names)
        yield Caveat("warning", f"{who}: {text}")


def _replicate_caveats(numbers: Summary) -> Iterable[Caveat]:
    """Yield caveats about runs that are not counted, lack fingerprints, or are missing from the study."""
    for run in numbers["duplicate_seeds"]:
        text = f"{quoted(run['variant'])} seed {run['seed']} duplicates seed {run['of']}"
        yield Caveat("warning", f"{text} (same {', '.join(run['same'])}) and is not counted.")
    for run in numbers["unpaired_runs"]:
        text = f"{quoted(run['variant'])} seed {run['seed']} does not share {', '.join(run['differs'])} with"
        reference = numbers["against"][run["variant"]]
        yield Caveat(
            "warning", f"{text} {quoted(reference)} despite equal settings, so the two are not compared."
        )
    left_out = group_left_out(numbers)
    if cut_files := numbers.get("cut_files"):
        is_severe = left_out.pop(WITH_CUT_FILES, None) or any(
            file.endswith((STUDY, CONFIG, ENVIRONMENT)) for file in cut_files
        )
        yield Caveat("stop" if is_severe else "warning", describe_cut_files(cut_files))
    for words, runs in left_out.items():
        text = f"{words}, which are left out: {join_some(runs, MAX_NAMED)}."
        remedy = "Repeating `semraft study run` resumes them, and `semraft report --step N` compares"
        yield Caveat("warning", f"{text} {remedy} the runs that reached step N.")
    if unscored := numbers["initial"]["missing"]:
        who = "" if len(unscored) == len(numbers["variants"]) else f" of {name_variants(unscored)}"
        remedy = "Repeat `semraft study run`" if "missing" in numbers else "Train with --validate-start"
        text = f"The score of the initial weights{who} is missing, so training may have made them worse."
        yield Caveat("warning", f"{text} {remedy} to get it.")
    if unproven := numbers["without_fingerprints"]:
        every = len(unproven) == sum(map(len, numbers["variants"].values()))
        who = "No run" if every else f"Not every run ({', '.join(unproven)})"
        yield Caveat("note", f"{who} has fingerprints, so duplicate seeds cannot be detected.")


def _step_caveats(numbers: Summary) -> Iterable[Caveat]:
    if step := numbers.get("step"):
        text = f"These scores are from step {step}, not from the end of training."
        yield Caveat("stop", f"{text} A step that was chosen after looking at the curves is not a fair test.")
        yield Caveat("note", "There are no images of this step, because only the last validation saves them.")
    elif (before := numbers.get("before_break")) and before["results"]:
        text = f"Step {before['step']} is the last before any run got worse. It was chosen afterwards, so it"
        remedy = f"`semraft report --step {before['step']}` shows all its scores"
        yield Caveat("warning", f"{text} is not a fair test. {remedy}.")


def _reference_caveats(numbers: Summary) -> Iterable[Caveat]:
    """Name the variants that an answer omits because their references are missing or end at another step."""
    answered = {result["variant"] for result in numbers["verdict"]["results"]}
    steps = {run["variant"]: run["step"] for run in numbers["runs"]}
    for name, reference in numbers["against"].items():
        text = f"{quoted(name)} gets no verdict against its reference {quoted(reference)}"
        if reference not in numbers["variants"]:
            yield Caveat("warning", f"{text}, which has no finished run.")
        # Without any verdict, the answer itself gives the reason.
        elif (
            answered and name in steps.keys() - answered and steps[name] != steps.get(reference, steps[name])
        ):
            yield Caveat(
                "warning", f"{text}, because they end at steps {steps[name]} and {steps[reference]}."
            )


def _outcome_caveats(numbers: Summary) -> Iterable[Caveat]:
    if broken := list(filter(is_broken, numbers["run_outcomes"])):
        names = ", ".join(f"{outcome['run']} ({outcome['kind']})" for outcome in broken)
        yield Caveat("warning", f"Runs that broke: {names}.")
    by_cause: dict[str, list[str]] = {}
    for outcome in numbers["run_outcomes"]:
        if cause := outcome["cause"]:
            by_cause.setdefault(cause["name"], []).append(outcome["run"])
    for name, runs in by_cause.items():
        text = f"the diagnosis has measured a cause: {name} (see `semraft diagnose`)."
        yield Caveat("warning", f"{join_some(runs, MAX_NAMED)}: {text}")
    unexplained = [outcome for outcome in numbers["run_outcomes"] if not outcome["cause"]]
    if runs := [outcome["run"] for outcome in unexplained if outcome["findings"]]:
        text = "the diagnosis has symptoms, but has measured no cause (see `semraft diagnose`)."
        if any(outcome["awaits_experiments"] for outcome in unexplained):
            text = "no cause has been measured. `semraft diagnose FOLDER --experiments` looks for it."
        yield Caveat("warning", f"{join_some(runs, MAX_NAMED)}: {text}")


def _metric_caveats(numbers: Summary) -> Iterable[Caveat]:
    chosen = numbers["verdict"]["metric"]
    replaced = [result["split"] for result in numbers["verdict"]["results"] if result["metric"] != chosen]
    if replaced and chosen != IMAGE_MEAN:  # Only on KITTI do papers report that EPE.
        text = f"The {metric_label(chosen)} is not available on {list_words(list(dict.fromkeys(replaced)))}"
        yield Caveat("warning", f"{text}, so the overall EPE decides there.")


def _about_one(run: Run) -> Iterable[str]:
    if run.last_step < (run.result_step or run.steps):
        yield f"unfinished at step {run.last_step} of {run.steps}."
    for entry in run.environment.get("extensions", []):
        yield (
            f"extended from {entry['after_step']} to {entry['steps']} steps on {entry['started'][:10]}: the "
            f"learning rate rose again after step {entry['after_step']}."
        )
    yield from (f"a loss term trains nothing: {text}." for text in describe_dead_terms(run))
    yield from (f"{text}." for text in run.verdict.get("rollbacks", []))
    if not run.splits:
        yield "no validation yet."
    yield from (f"{note}." for note in run.notes)
    for metric, first, often in broken_losses(run):
        yield f"{metric} was not finite at {counted(often, 'logged step')}, first at step {first}."
    for split in run.splits:
        metrics = run.final(split)[1]
        if metrics.get("skipped"):
            yield f"{counted(int(metrics['skipped']), 'pair')} of {split} could not be read (not scored)."
        if metrics.get("non_finite"):
            yield f"the flow of {split} is NaN or infinite at {counted(int(metrics['non_finite']), 'pixel')}."
    if run.skipped:
        ids = ", ".join(sorted({str(entry.get("id")) for entry in run.skipped})[:5])
        yield f"{counted(len(run.skipped), 'corrupt sample')} skipped (such as {ids})."
    terms = warmups_of(run)
    yield from (f"{text}." for text in describe_untested_terms(terms, run.result_step or run.last_step))
    # The recorded warning holds for the planned steps, and not for an extension or an earlier step.
    as_planned = describe_idle_terms(terms, schedule_before(run, 0)["optim.steps"])
    yield from (text for text in warnings_of(run.environment) if text not in as_planned)


def _data_caveats(runs: Sequence[Run]) -> Iterable[Caveat]:
    mismatches = {mismatch.name: mismatch for mismatch in data_differences(runs)}
    yield from (
        Caveat("stop", f"The runs are not comparable, because {text}.") for text in mismatches.values()
    )
    for split in dict.fromkeys(split for run in runs for split in run.splits):
        scored = [run for run in runs if split in run.splits]
        differs = split in mismatches
        if not differs and (regions := _unequal_regions(scored, split)):
            text = f"{split}: the regions {join_some(regions, MAX_NAMED)} differ between runs"
            why = "The runs used other labels, or were scored by different releases."
            yield Caveat("warning", f"{text}, so their scores are not compared. {why}")
        records = [validation_record(run.environment.get("data", {}), split) for run in scored]
        roles_by_run = [record.checked_roles | record.roles.keys() for record in records if record.checksums]
        read_roles = {role for record in records if record.files for role in record.checked_roles}
        if not differs and (
            roles := sorted(
                role for role in read_roles if not all(role in run_roles for run_roles in roles_by_run)
            )
        ):
            text = f"{split}: only some runs were scored with the files of {', '.join(roles)}"
            yield Caveat("warning", f"{text}, so the scores that need them are not compared.")
        last = sorted({run.final(split)[0] for run in scored})
        if len(last) > 1:
            text = f"{split}: the last validations are at different steps ({', '.join(map(str, last))})."
            yield Caveat("warning", f"{text} The runs are not comparable, so no best value is marked.")


def _unequal_regions(runs: Sequence[Run], split: str) -> list[str]:
    finals = [run.final(split)[1] for run in runs]
    unequal = [metric for row in finals for metric in row if not covers_same_pixels(metric, finals)]
    return list(dict.fromkeys(split_metric_name(metric)[1] for metric in unequal))


def _seed_caveats(numbers: Summary) -> Iterable[Caveat]:
    by_variant = {name: sorted(seeds) for name, seeds in numbers["variants"].items()}
    if any(run["counted"] and not run["matched"] for run in numbers["runs"]):
        listed = "; ".join(f"{name}: {', '.join(map(str, seeds))}" for name, seeds in by_variant.items())
        shared = list(map(str, numbers["seeds_of_means"]))
        text = f"Every mean covers only seed{'s' * (len(shared) > 1)} {list_words(shared)} ({listed})."
        yield Caveat("warning", f"{text} A difference covers all seeds that its two variants share.")
    single = [name for name, seeds in by_variant.items() if len(set(seeds)) == 1]
    if len(by_variant) > 1 and single:
        why = "Runs with different seeds often differ by as much as the variants do."
        yield Caveat("warning", f"There is only one seed for {', '.join(map(quoted, single))}. {why}")
