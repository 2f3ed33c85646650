"""The differences between what runs have read: their data, their initial weights and their code."""

import math
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import combinations, product, zip_longest
from operator import itemgetter
from typing import NamedTuple

from semraft.config.json_files import read_settings
from semraft.results.analysis.runs import Run
from semraft.runs.code import scope_of
from semraft.runs.data_records import (
    DataRecord,
    Difference,
    find_difference,
    training_records,
    validation_record,
)
from semraft.runs.evidence import ZERO_FLOW_TOLERANCE
from semraft.runs.schema import edits_of
from semraft.runs.scores import EPE, zero_flow_name
from semraft.runs.study_layout import JOBS, read_inputs, study_of
from semraft.storage.checksums import is_whole
from semraft.storage.identity import Identity, find_changed_code
from semraft.storage.paths import absolute_path
from semraft.storage.user_code import PluginRecord, changed_files


class DataDifference(NamedTuple):
    """Two runs that have read different data under one name."""

    first: Run
    second: Run
    name: str
    difference: Difference

    def __str__(self) -> str:
        runs = f"{self.first.name} and {self.second.name}"
        return f"{runs} found different data in {self.name}: other {self.difference}"


def data_differences(runs: Sequence[Run]) -> list[DataDifference]:
    """Return a difference for each validation set and each training set that has one."""
    by_name: dict[str, list[tuple[Run, DataRecord]]] = {}
    for run in runs:
        for name, record in training_records(run.environment.get("data", {})).items():
            by_name.setdefault(f"the training set {training_set_name(run, name)}", []).append((run, record))
    splits = dict.fromkeys(split for run in runs for split in _validation_sets(run))
    mismatches = [validation_difference(runs, split) for split in splits]
    mismatches += [_first_difference(name, records) for name, records in by_name.items()]
    return list(filter(None, mismatches))


def _validation_sets(run: Run) -> list[str]:
    return [*run.splits, *run.environment.get("data", {}).get("validation", {})]


def training_set_name(run: Run, name: str) -> str:
    """Return the name of a training dataset, with the number of pairs if the run limits it."""
    pairs = run.config.get("data.train_pairs")
    return f"{name} ({pairs} pairs)" if pairs else name


def validation_difference(runs: Sequence[Run], split: str) -> DataDifference | None:
    """Return a difference in the pairs, the files or the ground truth of a validation set."""
    scored = [run for run in runs if split in _validation_sets(run) and not run.is_foreign]
    records = ((run, validation_record(run.environment.get("data", {}), split)) for run in scored)
    if mismatch := _first_difference(split, records):
        return mismatch
    # The error of zero flow depends only on the ground truth, so it reveals changes without checksums.
    finals = [(run, run.final(split)[1]) for run in scored]
    errors = [
        (run, scores.get(zero_flow_name(EPE), math.nan))
        for run, scores in finals
        if not scores.get("skipped")
    ]
    known = sorted((entry for entry in errors if math.isfinite(entry[1])), key=itemgetter(1))
    if known and not math.isclose(known[0][1], known[-1][1], rel_tol=ZERO_FLOW_TOLERANCE):
        return DataDifference(known[0][0], known[-1][0], split, Difference("ground truth"))
    return None


def _first_difference(name: str, records: Iterable[tuple[Run, DataRecord]]) -> DataDifference | None:
    distinct: list[tuple[Run, DataRecord]] = []
    for run, record in records:
        if all(record != known for _, known in distinct):
            for earlier, known in distinct:
                if difference := find_difference(known, record):
                    return DataDifference(earlier, run, name, difference)
            distinct.append((run, record))
    return None


def have_comparable_batches(first: Run, second: Run) -> bool:
    """Return whether `first_batches` covers the same fields. Up to 0.10.0, it covered unread ones too."""
    kinds = []
    for run in (first, second):
        data = run.environment.get("data", {})
        kinds.append("required" in data or [record.roles for record in training_records(data).values()])
    return kinds[0] == kinds[1]


def with_study_weights(run: Run) -> Run:
    """Give a run's initial weights the name that its study has for them, if it has read a copy."""
    name = read_inputs(study_of(run.path)).get("weights", {}).get(run.config.get("model.weights", ""))
    job = absolute_path(run.path).parent.parent / JOBS / f"{run.path.name}.json"
    if name and is_whole(job) and read_settings(job).get("model.weights") == name:
        return _with_weights(run, name)
    return run


def with_common_weights(runs: Sequence[Run]) -> list[Run]:
    """Give initial weights with the same tensors one name, wherever each run has found them."""
    firsts = [
        next((candidate for candidate in runs if _have_same_tensors(candidate, run)), None) for run in runs
    ]
    return [
        _with_weights(run, first.config["model.weights"]) if first else run
        for run, first in zip(runs, firsts, strict=True)
    ]


def _with_weights(run: Run, name: str) -> Run:
    return replace(run, config=run.config | {"model.weights": name})


def _have_same_tensors(first: Run, second: Run) -> bool | None:
    """Compare the initial weights that two runs have read from a user's files. None means unknown."""
    files = [run.environment.get("weights_sha256") for run in (first, second)]
    tensors = [run.environment.get("initial_tensors") for run in (first, second)]
    if not all(files):
        return None
    if all(tensors):
        return bool(tensors[0] == tensors[1])
    if files[0] == files[1]:
        return True
    # The remaining digest omits the heads, and includes the new weights of a conditioning.
    if any(
        run.config.get("model.heads") or run.config.get("model.conditioning") != "none"
        for run in (first, second)
    ):
        return None
    return first.fingerprints.get("initial_weights") == second.fingerprints.get("initial_weights")


def version_differences(first: Run, second: Run) -> Iterator[str]:
    """Name the code and the initial weights that two runs know by one name, but that differ."""
    weights = first.config.get("model.weights")
    if weights == second.config.get("model.weights") and _have_same_tensors(first, second) is False:
        yield f"the initial weights {weights}"
    for plugin, other_plugin in _plugin_versions(first, second):
        yield from (f"the plugin file {file}" for file in changed_files(plugin, other_plugin))
    yield from _edited_files(first, second)


def have_other_code(first: Run, second: Run) -> bool:
    """Return whether two runs surely differ in the history of their code.

    Up to 0.10.0, a plugin's comments counted too. Up to 0.11.0, edits of semraft were not recorded.
    """
    pairs = (pair for pair in _plugin_versions(first, second) if all(plugin.get("code") for plugin in pair))
    has_other_edits = _have_recorded_edits(first, second) and any(_edited_files(first, second))
    return has_other_edits or any(changed_files(*pair) for pair in pairs)


def _pair_versions[Version](
    history: Sequence[Version], other: Sequence[Version]
) -> Iterator[tuple[Version, Version]]:
    """Pair the versions of two histories in their order. The shorter history stays at its last version."""
    return zip_longest(history, other, fillvalue=min(history, other, key=len)[-1])


def _plugin_versions(first: Run, second: Run) -> Iterator[tuple[PluginRecord, PluginRecord]]:
    """Pair the versions of each part that both runs use, and of their other parts from one plugin."""
    histories, other_histories = _plugin_histories(first), _plugin_histories(second)
    for (part, history), (other_part, other_history) in product(histories.items(), other_histories.items()):
        is_same_plugin = any(
            plugin["name"] == other_plugin["name"] for plugin, other_plugin in product(history, other_history)
        )
        if part == other_part or (
            is_same_plugin and part not in other_histories and other_part not in histories
        ):
            yield from _pair_versions(history, other_history)


def _plugin_histories(run: Run) -> dict[str, list[PluginRecord]]:
    """Return the successive versions of each part. A run records all its plugins again if one has changed."""
    histories: dict[str, list[PluginRecord]] = {}
    for plugin in run.environment.get("plugins", []):
        for part in plugin["parts"]:
            history = histories.setdefault(part, [plugin])
            if changed_files(plugin, history[-1]):
                history.append(plugin)
    return histories


def _edited_files(first: Run, second: Run) -> Iterator[str]:
    scopes = [scope_of(run.environment, run.config.get("loss.terms", ())) for run in (first, second)]
    for edits, other_edits in _pair_versions(_edit_history(first, second), _edit_history(second, first)):
        files = find_changed_code(Identity(edits=edits), Identity(edits=other_edits), *scopes)
        yield from (f"semraft's file {file}" for file in files)


def _edit_history(run: Run, other: Run) -> list[dict[str, str]]:
    """Return a run's successive edits of semraft, for a comparison with another run.

    If both began without that record, they are assumed to have begun alike. Otherwise the published code
    stands in for a missing record.
    """
    resumed_with = [first for first in edits_of(other.environment)[:1] if first["after_step"]]
    return [entry["files"] for entry in edits_of(run.environment) or resumed_with] or [{}]


def _have_recorded_edits(first: Run, second: Run) -> bool:
    return bool(edits_of(first.environment) and edits_of(second.environment))


def group_versions(runs: Sequence[Run]) -> list[list[Run]]:
    """Group the runs that have no `version_differences`."""
    groups: list[list[Run]] = []
    for run in runs:
        for group in groups:
            if not any(any(version_differences(member, run)) for member in group):
                group.append(run)
                break
        else:
            groups.append([run])
    return groups


def describe_versions(runs: Sequence[Run]) -> dict[str, str]:
    """Return a sentence for each of the `version_differences`, which lists the runs of each version."""
    affected: dict[str, set[int]] = {}
    certain = set()
    for (index, first), (other_index, second) in combinations(enumerate(runs), 2):
        uncertain = [] if _have_recorded_edits(first, second) else list(_edited_files(first, second))
        for subject in version_differences(first, second):
            affected.setdefault(subject, set()).update((index, other_index))
            if subject not in uncertain:
                certain.add(subject)
    sentences = {}
    for subject, numbers in affected.items():
        groups = group_versions([runs[number] for number in sorted(numbers)])
        names = " / ".join(", ".join(run.name for run in group) for group in groups)
        claim = "The runs used" if subject in certain else "Some runs recorded no edits, and may have used"
        sentences[subject] = f"{claim} different versions of {subject}: {names}."
    return sentences
