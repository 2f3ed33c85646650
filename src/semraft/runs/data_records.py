"""The comparison of what two runs have read of a dataset.

A report compares two records. A resumed run and a study compare a record with that of the present files.
"""

from typing import Literal, NamedTuple

from semraft.runs.schema import ReadFiles, RunData, TruthChecksums, changed_checksums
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
    checksums: TruthChecksums

    @property
    def roles(self) -> dict[str, bool]:
        """The `roles` of the ground truth's files. Without `files`, the checksums cover every role."""
        if self.files:
            return {role: has for role, has in self.files["roles"].items() if role not in FRAME_ROLES}
        pairs = self.checksums.values()
        return {role: all(role in pair for pair in pairs) for role in self.checked_roles}

    @property
    def checked_roles(self) -> set[str]:
        """The roles that have checksums."""
        return {role for pair in self.checksums.values() for role in pair}


class Difference(NamedTuple):
    """How two records differ, with the numbers of pairs, or the role and the id of a pair, if known."""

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
        checksums = data.get("training_truth", {}).get(name, {})
        records[name] = DataRecord(
            entry.get("pairs"), None, entry.get("fingerprint"), entry.get("files"), checksums
        )
    return records


def validation_record(data: RunData, split: str) -> DataRecord:
    """Return the record of a validation set. It is empty if the run has none."""
    entry = data.get("validation", {}).get(split, {})
    ids = entry.get("ids")
    checksums = data.get("validation_truth", {}).get(split, {})
    return DataRecord(len(ids) if ids else None, ids, entry.get("fingerprint"), entry.get("files"), checksums)


def find_difference(record: DataRecord, other_record: DataRecord) -> Difference | None:
    """Return the first difference between the files that both runs read."""
    if record == other_record:
        return None
    if (record.pairs, record.ids) != (other_record.pairs, other_record.ids):
        counts = f"{record.pairs} and {other_record.pairs}" if record.pairs != other_record.pairs else ""
        return Difference("pairs", counts if record.pairs and other_record.pairs else "")
    for pair, role in changed_checksums(record.checksums, other_record.checksums):
        return Difference("ground truth", role, pair)
    if record.files and other_record.files:
        return _compare_files(record.files, other_record.files)
    if record.fingerprint == other_record.fingerprint or has_other_roles(record, other_record):
        return None
    return Difference("files")


def has_other_roles(record: DataRecord, other_record: DataRecord) -> bool:
    """Return whether optional files were added or removed, which explains different fingerprints."""
    are_known = bool(
        record.checked_roles & other_record.checked_roles
        and record.checksums.keys() & other_record.checksums.keys()
    )
    changed_roles = {role for role, _ in record.roles.items() ^ other_record.roles.items()}
    return are_known and bool(changed_roles) and changed_roles.isdisjoint(FLOW_ROLES)


def _compare_files(files: ReadFiles, other_files: ReadFiles) -> Difference | None:
    if files["ids"] != other_files["ids"]:
        return Difference("pairs")
    for pair, role in changed_checksums(files["frames"], other_files["frames"]):
        return Difference("files", role.removesuffix(SHA256), pair)
    for role, digest in files["sizes"].items():
        if other_files["sizes"].get(role, digest) != digest:
            return Difference("files", role)
    if files["encodings"] != other_files["encodings"]:
        return Difference("encodings")
    if "classes" in files and "classes" in other_files and files["classes"] != other_files["classes"]:
        return Difference("classes")
    return None
