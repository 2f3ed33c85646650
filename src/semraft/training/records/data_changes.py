"""The check that a run's datasets still have the files that it has recorded."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Literal, NamedTuple

from semraft.config import RunConfig
from semraft.data import MADE
from semraft.evaluation.validate import Validation
from semraft.runs.data_records import (
    DataRecord,
    Difference,
    find_difference,
    training_records,
    validation_record,
)
from semraft.runs.schema import Environment, RunData, changed_checksums
from semraft.sample import OPTIONAL_FIELDS, DamagedFile, FlowDataset, OwnTable
from semraft.storage.checksums import FRAME_ROLES
from semraft.system.notices import warn
from semraft.training.records.data_fingerprints import (
    Use,
    classes_digest,
    fingerprints_with,
    read_files,
    split_reading,
    truth_checksums,
    use_of,
)
from semraft.training.records.refused_files import RefusedFile


class _Set(NamedTuple):
    """A training or validation set as it is now, and its record."""

    title: str
    dataset: FlowDataset
    indices: Sequence[int]
    use: Use
    recorded: DataRecord


def find_changes(
    recorded: RunData,
    training: list[FlowDataset],
    validation: Validation,
    refused: Mapping[str, RefusedFile],
    allows_corrupt: bool = False,
    config: RunConfig | None = None,
) -> Iterator[str]:
    """Describe each dataset that differs from a run's record. Without `config`, all files count as read.

    A class table may gain rows, and the `refused` files may change, because the run's own errors ask for
    that. Synthetic datasets have no files and are not checked. With `allows_corrupt`, only a change of ground
    truth that can still be read counts.
    """
    for subset in _sets(recorded, training, validation, config):
        present = _present_record(subset, refused)
        if allows_corrupt:
            difference = _find_readable_change(subset, present)
        elif subset.recorded.files:
            difference = find_difference(subset.recorded, present)
        else:
            difference = _compare_fingerprint(subset, present, refused)
        if difference:
            yield f"{subset.title} has {_describe(difference, subset)}"


def find_lost_scores(recorded: RunData, validation: Validation, config: RunConfig) -> Iterator[str]:
    """Describe the removed files that only divide a run's scores into regions and classes."""
    for subset in _sets(recorded, [], validation, config):
        if roles := sorted(_removed_roles(subset) - subset.use.unread - subset.use.needed):
            yield f"{subset.title} has lost files of {', '.join(roles)}, on which scores by region depend"


def _sets(
    recorded: RunData, training: list[FlowDataset], validation: Validation, config: RunConfig | None
) -> list[_Set]:
    sets = []
    for dataset in training:
        if record := training_records(recorded).get(dataset.name):
            use = use_of(config, dataset, "train")
            sets.append(_Set(f"training set {dataset.name}", dataset, range(len(dataset)), use, record))
    for split, (dataset, indices) in validation.items():
        use = use_of(config, dataset, "validation")
        sets.append(
            _Set(f"validation set {split}", dataset, indices, use, validation_record(recorded, split))
        )
    return [subset for subset in sets if subset.dataset.name not in MADE]


def _present_record(subset: _Set, refused: Mapping[str, RefusedFile]) -> DataRecord:
    """Record the present files, as far as the run has recorded them. The fingerprint is left out."""
    dataset, recorded = subset.dataset, subset.recorded
    files = read_files(dataset, subset.indices, subset.use, refused)
    classes = recorded.files and recorded.files.get("classes")
    if files and classes and files.get("classes", classes) != classes:
        has_gained_rows = classes in map(classes_digest, dataset.earlier_readings())
        files["classes"] = classes if has_gained_rows else files["classes"]
    checked = [index for index, pair in enumerate(dataset.pairs) if pair.id in recorded.checksums]
    return DataRecord(
        pairs=recorded.pairs and len(subset.indices),
        ids=recorded.ids and [dataset.pairs[index].id for index in subset.indices],
        fingerprint=None,
        files=files,
        checksums=truth_checksums(dataset, checked, subset.use.unread, refused),
    )


def _compare_fingerprint(
    subset: _Set, present: DataRecord, refused: Mapping[str, RefusedFile]
) -> Difference | None:
    """Compare a record that has one fingerprint of all files, and at most checksums to tell their roles."""
    dataset, recorded = subset.dataset, subset.recorded
    difference = find_difference(recorded, present._replace(fingerprint=recorded.fingerprint))
    if difference or recorded.fingerprint is None:
        return difference
    readings = [dataset.reading, *dataset.earlier_readings()]
    if recorded.fingerprint in fingerprints_with(dataset, readings, refused):
        return None
    added = present.roles.keys() - recorded.roles.keys() if recorded.checked_roles else set()
    removed = _removed_roles(subset)
    dispensable = set(OPTIONAL_FIELDS) - subset.use.needed
    if needed := (added | removed) - dispensable:
        return Difference("files", min(needed))
    if removed:  # The fingerprint cannot be computed without these files, so the checksums must suffice.
        return None
    readings.append(f"(None, {split_reading(dataset.reading)[1]})")  # The classes came with the labels.
    is_same = recorded.fingerprint in fingerprints_with(dataset, readings, refused, added)
    return None if is_same else Difference("files")


def _removed_roles(subset: _Set) -> set[str]:
    checksums = subset.recorded.checksums
    removed = (
        checksums[pair.id].keys() - subset.dataset.roles_of(pair)
        for pair in subset.dataset.pairs
        if pair.id in checksums
    )
    return set().union(*removed) - {"decoded"}


def _find_readable_change(subset: _Set, present: DataRecord) -> Difference | None:
    indices = {pair.id: index for index, pair in enumerate(subset.dataset.pairs)}
    for pair, role in changed_checksums(subset.recorded.checksums, present.checksums):
        try:
            subset.dataset[indices[pair]]
        except DamagedFile:
            continue
        return Difference("ground truth", role, pair)
    return None


def _describe(difference: Difference, subset: _Set) -> str:
    dataset = subset.dataset
    if difference.kind == "pairs":
        cause = "".join(f" ({problem.path} is {problem.kind})" for problem in dataset.problems[:1])
        if len(subset.indices) == subset.recorded.pairs:
            return f"other pairs than when the run began{cause}"
        return f"{len(subset.indices)} pairs, but had {subset.recorded.pairs} when the run began{cause}"
    for pair in dataset.pairs:
        if pair.id == difference.pair:
            file = pair.files.get(difference.role, pair.id)
            return f"changed {difference.kind}, such as {file} ({difference.role})"
    if isinstance(dataset.label_table, OwnTable) and difference in (
        Difference("files"),
        Difference("classes"),
    ):
        kind = "classes" if subset.recorded.files else "files or classes"
        return f"changed {kind} (a class table may only gain rows at its end)"
    return f"changed {difference}"


def require_same_data(
    recorded: RunData,
    training: list[FlowDataset],
    validation: Validation,
    damaged: Literal["refuse", "skip"],
    refused: Mapping[str, RefusedFile] | None = None,
    config: RunConfig | None = None,
) -> list[str]:
    """Check that a resumed run has the same data as when it started, and return the warnings.

    A single missing pair changes the sample order and the validation mean. If corrupt pairs may be skipped, a
    change only prints a warning.

    Raises:
        ValueError: A dataset has changed.
    """
    changes = list(find_changes(recorded, training, validation, refused or {}, config=config))
    if changes and damaged == "refuse":
        raise ValueError(f"{changes[0]}: restore its files, or start a new run from the last weights")
    changes += find_lost_scores(recorded, validation, config) if config else ()
    for change in changes:
        warn(change)
    return changes


def record_new_files(environment: Environment, validation: Validation, config: RunConfig) -> None:
    """Add the new files that a resumed run will be scored on to its record."""
    for subset in _sets(environment.get("data", {}), [], validation, config):
        checksums = subset.recorded.checksums
        for index in subset.indices if subset.recorded.files else ():
            pair = subset.dataset.pairs[index]
            known = {*FRAME_ROLES, *subset.use.unread, *checksums.get(pair.id, ())}
            if pair.id in checksums and subset.dataset.roles_of(pair) - known:
                checksums[pair.id] |= truth_checksums(subset.dataset, [index], known)[pair.id]
