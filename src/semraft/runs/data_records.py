"""The comparison of what two runs have read of a dataset.

A report compares two records. A resumed run and a study compare a record with that of the present files.
"""

from typing import Literal, NamedTuple

from semraft.runs.schema import ReadFiles, RunData, TruthChecksums, changed_truth
from semraft.storage.checksums import FRAME_ROLES

FLOW_ROLES = ("flow", "valid", "invalid")
"""The roles that make up the ground-truth flow."""
SHA256 = " sha256"
"""The suffix of the role for the one digest of a frame that a pack knows too."""


class DataRecord(NamedTuple):
    """All entries of environment.json about one training or validation set."""

    pairs: int | None
    ids: list[str] | None
    fingerprint: str | None
    """A digest of all files, read or not. It decides only if a record has no `files`."""
    files: ReadFiles | None
    """It is None for a dataset without files, and in the runs of releases up to 0.10.0."""
    truth: TruthChecksums

    @property
    def roles(self) -> dict[str, bool]:
        """The `roles` of the ground truth's files. Without `files`, the checksums cover every role."""
        if self.files:
            return {role: has for role, has in self.files["roles"].items() if role not in FRAME_ROLES}
        pairs = self.truth.values()
        return {role: all(role in pair for pair in pairs) for role in self.checked_roles}

    @property
    def checked_roles(self) -> set[str]:
        """The roles that have checksums."""
        return {role for pair in self.truth.values() for role in pair}


class Difference(NamedTuple):
    """How two records differ, with the role and the id of a pair if these are known."""

    kind: Literal["pairs", "ground truth", "files", "classes", "encodings"]
    role: str = ""
    pair: str = ""

    def __str__(self) -> str:
        place = f"{self.role} of {self.pair}" if self.pair else self.role
        return f"{self.kind} ({place})" if place else self.kind


def training_records(data: RunData) -> dict[str, DataRecord]:
    """Return the record of each training set by its name."""
    records = {}
    for entry in data.get("train", []):
        name = entry.get("name", "")
        truth = data.get("training_truth", {}).get(name, {})
        records[name] = DataRecord(
            entry.get("pairs"), None, entry.get("fingerprint"), entry.get("files"), truth
        )
    return records


def validation_record(data: RunData, split: str) -> DataRecord:
    """Return the record of a validation set. It is empty if the run has none."""
    entry = data.get("validation", {}).get(split, {})
    ids = entry.get("ids")
    truth = data.get("validation_truth", {}).get(split, {})
    return DataRecord(len(ids) if ids else None, ids, entry.get("fingerprint"), entry.get("files"), truth)


def find_difference(one: DataRecord, other: DataRecord) -> Difference | None:
    """Return the first difference between the files that both runs read."""
    if one == other:
        return None
    if (one.pairs, one.ids) != (other.pairs, other.ids):
        return Difference("pairs")
    for pair, role in changed_truth(one.truth, other.truth):
        return Difference("ground truth", role, pair)
    if one.files and other.files:
        return _compare_files(one.files, other.files)
    if one.fingerprint == other.fingerprint or has_other_roles(one, other):
        return None
    return Difference("files")


def has_other_roles(one: DataRecord, other: DataRecord) -> bool:
    """Return whether optional files were added or removed, which explains different fingerprints."""
    are_known = bool(one.checked_roles & other.checked_roles and one.truth.keys() & other.truth.keys())
    changed = {role for role, _ in one.roles.items() ^ other.roles.items()}
    return are_known and bool(changed) and changed.isdisjoint(FLOW_ROLES)


def _compare_files(one: ReadFiles, other: ReadFiles) -> Difference | None:
    if one["ids"] != other["ids"]:
        return Difference("pairs")
    for pair, role in changed_truth(one["frames"], other["frames"]):
        return Difference("files", role.removesuffix(SHA256), pair)
    for role, digest in one["sizes"].items():
        if other["sizes"].get(role, digest) != digest:
            return Difference("files", role)
    if one["encodings"] != other["encodings"]:
        return Difference("encodings")
    if "classes" in one and "classes" in other and one["classes"] != other["classes"]:
        return Difference("classes")
    return None
