"""Schemas for the parts of a run directory's files that semraft reads back (see `storage.records`).

The files may have additional keys, for example from other versions. The schema of config.json is `RunConfig`.
"""

import re
from collections.abc import Mapping
from typing import Annotated, Any, Literal, NotRequired, Required, TypedDict

import msgspec

from semraft.storage.records import Count
from semraft.storage.user_code import PluginRecord

TRAIN_SUFFIX = "-train"
"""The name suffix of a validation split that intentionally consists of training pairs."""
PAIR_LAYOUT = {
    "id": ("str", ""),
    "image1": ("uint8", "H W 3"),
    "image2": ("uint8", "H W 3"),
    "flow_gt": ("float16", "H W 2"),
    "valid": ("bool", "H W"),
    "flow": ("float16", "H W 2"),
    "labels1": ("uint8", "H W"),
    "occluded1": ("bool", "H W"),
    "found_labels1": ("uint8", "H W"),
    "found_occluded1": ("bool", "H W"),
}
"""The arrays of a saved validation pair, in the form that `npz.read_npz` validates."""
PAIR_MAY_LACK = ("labels1", "occluded1", "found_labels1", "found_occluded1")
_ID = re.compile(r"(?:train|val)/(?P<world>[a-z]+)-\d+|Scene\d\d/(?P<drive>.+?)(?:-\d{4})?/Camera_\d/\d+")
"""Matches the pair ids that include a condition, such as `val/night-00012` in the procedural world and
`Scene01/fog/Camera_0/00123` in Virtual KITTI."""


def condition_of(pair_id: str) -> str | None:
    """Return the weather or lighting condition in a pair's id, or None if the id has none."""
    match = _ID.fullmatch(pair_id)
    return (match["world"] or match["drive"]) if match else None


class StepLine(TypedDict):
    """A line of pulse.jsonl or health.jsonl. Its statistics are not validated."""

    step: Count


class TermFields(TypedDict, total=False):
    """The fields of a loss term's configuration that reports describe."""

    name: Required[str]
    weight: float
    share: float | None
    measure_after: int
    measure_again: int
    ramp: int
    options: dict[str, str | int | float]


RunFields = TypedDict(
    "RunFields",
    {
        "recipe": str,
        "seed": int,
        "optim.steps": Count,
        "loss.terms": NotRequired[list[TermFields]],
        "model.weights": NotRequired[str],
        "data.train": NotRequired[str],
        "data.truth_frac": NotRequired[float],
        "data.no_truth_in": NotRequired[list[str]],
        "data.pictures_only": NotRequired[list[str]],
    },
)
"""The fields of a flattened configuration that are accessed by name."""


type TruthChecksums = dict[str, dict[str, str]]
"""The checksums of a dataset's ground truth, by the id of the pair and the role of the file."""


class ReadFiles(TypedDict):
    """The files that a run reads of a dataset, beside the checksums of their ground truth."""

    ids: str
    """A digest of the ids of the pairs, in their order."""
    sizes: dict[str, str]
    """A digest of the file sizes for each role that the weights or the main score depend on."""
    frames: TruthChecksums
    """The checksums of some frames."""
    encodings: str
    """A digest of what the user's table states about the files."""
    classes: NotRequired[str]
    """A digest of the class table, if the run reads labels."""
    roles: dict[str, bool]
    """Whether all pairs have a file, for each role that any pair has. This includes the unread roles."""


class RequiredRoles(TypedDict):
    """The optional roles for whose missing file a run leaves a pair out."""

    train: list[str]
    validation: list[str]


class ValidationDraw(TypedDict, total=False):
    """A validation set in environment.json."""

    ids: list[str]
    fingerprint: str
    trained_on: int
    generated: bool
    """Whether the files only have the layout of their dataset."""
    files: ReadFiles


class TrainingData(TypedDict, total=False):
    """A training dataset in environment.json."""

    name: str
    fingerprint: str
    pairs: int
    problems: int
    files: ReadFiles


class TrainedScenes(TypedDict):
    """The scenes of a training dataset in environment.json, and the absolute path of its folder."""

    root: str
    scenes: list[str]
    scene_digests: NotRequired[list[str]]
    """The `digest_name` of each folded name. Converted weights have these instead of `root` and `scenes`."""


class Stage(TypedDict, total=False):
    """One training that some weights have gone through: a run, or the training of public weights."""

    weights: Required[str]
    """The name by which the next stage knew its result."""
    data: dict[str, Any]
    """The run's `DataConfig`."""
    required: RequiredRoles
    trained_scenes: list[TrainedScenes]
    trained_on: list[str]
    """The datasets of public weights."""
    may_have_seen: list[str]
    is_missing: bool
    """Whether the weights were not found, so that nothing is known about them."""
    altered: list[str]
    """The run's alterations, if it has any."""


def changed_checksums(recorded: TruthChecksums, other: TruthChecksums) -> list[tuple[str, str]]:
    """Return the pair and the role of each checksum that both records have with different values."""
    return [
        (pair, role)
        for pair, checksums in recorded.items()
        for role, checksum in checksums.items()
        if other.get(pair, {}).get(role, checksum) != checksum
    ]


class RunData(TypedDict, total=False):
    """The training and validation data of a run in environment.json."""

    train: list[TrainingData]
    validation: dict[str, ValidationDraw]
    left_out: list[str]
    required: RequiredRoles
    trained_scenes: list[TrainedScenes]
    training_truth: dict[str, TruthChecksums]
    validation_truth: dict[str, TruthChecksums]


class ClassEntry(TypedDict):
    """A semantic class in environment.json."""

    id: Annotated[int, msgspec.Meta(ge=0, le=255)]
    name: str
    color: tuple[int, int, int]


class ExtensionEntry(TypedDict):
    """An extension of a run in environment.json. Its versions and hardware are not validated."""

    after_step: Count
    """The run's planned last step before the extension."""
    steps: Count
    started: str


class CodeEdits(TypedDict):
    """The edits of semraft's code with which a run has trained from some step on."""

    after_step: Count
    files: dict[str, str]
    """The result of `find_edits`."""


class VideoEncoder(TypedDict):
    """The encoder that has compressed a run's training pairs since a step."""

    after_step: int
    name: str


type StepForm = Literal["eager", "compiled", "captured"]


class StepPlan(TypedDict, total=False):
    """How a run has computed its steps after `after_step`. Another library's network has no lookup."""

    after_step: Required[int]
    form: Required[StepForm]
    recompute: str
    lookup: str
    kernels: str


class Entry(TypedDict):
    """How a run has entered its schedule with weights that had no optimizer state."""

    after_step: Count
    moment_batches: Count
    """The number of batches from which the moments were estimated."""


class Environment(TypedDict, total=False):
    """The parts of environment.json that semraft reads back."""

    data: RunData
    fingerprints: dict[str, str]
    classes: list[ClassEntry]
    warnings: list[str]
    entry: Entry
    extensions: list[ExtensionEntry]
    plugins: list[PluginRecord]
    label_terms: list[str]
    weights_sha256: str
    """The digest of the user's file of initial weights."""
    initial_tensors: str
    """The digest of the tensors in that file, which does not depend on its format."""
    history: list[Stage]
    """The stages of the initial weights, from the last to the first."""
    release: str
    """The release whose rules the run follows, if its study began with another one than the run."""
    edits: list[CodeEdits]
    layers: list[str]
    """The result of `layers_of` for its network."""
    accepted_edits: list[str]
    """The files whose later edits the user has accepted as harmless."""
    terms_without_gradient: list[str]
    """The terms that had a value, but no gradient, in the trial before the first step."""
    threads: int
    video_encoders: list[VideoEncoder]
    steps: list[StepPlan]


def edits_of(environment: Mapping[str, Any]) -> list[CodeEdits]:
    """Return each recorded version of a run's code.

    Up to 0.11.0, runs recorded none. The list of such a run is empty, or begins where it was resumed.
    """
    return list(environment.get("edits", []))


def warnings_of(environment: Mapping[str, Any]) -> list[str]:
    """Return the warnings with which a run has started or resumed."""
    left_out = environment.get("data", {}).get("left_out", [])
    return [*environment.get("warnings", []), *(f"not validated on {text}" for text in left_out)]


class VerdictCause(TypedDict):
    """A cause or symptom in verdict.json."""

    name: str
    evidence: NotRequired[str]
    first_step: NotRequired[int]
    term: NotRequired[str]


class VerdictFile(TypedDict, total=False):
    """The content of verdict.json."""

    state: Required[str]
    first_step: int | None
    causes: list[VerdictCause] | None
    symptoms: list[VerdictCause] | None
    rollbacks: list[str]
    notes: list[str]


Amount = Annotated[float, msgspec.Meta(ge=0, lt=2**53)]
"""A count that was logged as a floating-point metric."""


class MetricsLine(StepLine):
    """A line of metrics.jsonl. Of its metrics, only the counts are validated."""

    split: str
    skipped: NotRequired[Amount]
    non_finite: NotRequired[Amount]


class SkippedLine(TypedDict, total=False):
    """A line of skipped.jsonl."""

    step: Required[Count]
    id: str
    path: str
    reason: str
