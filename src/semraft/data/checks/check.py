"""Check a dataset: find unusable files, compute flow and class statistics, and run the alignment test."""

import dataclasses
import hashlib
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Literal, NamedTuple

import numpy as np
from jaxtyping import Int64

from semraft.data.checks import alignment, alignment_errors
from semraft.data.checks.alignment import Alignment
from semraft.data.checks.alignment_errors import Sums
from semraft.data.checks.ignored_pixels import count_labeled, ignored_warning
from semraft.data.checks.zeros import ask_for_zeros, measure_zeros
from semraft.data.frames.scene_change import is_scene_change
from semraft.data.identity import Identities
from semraft.data.labels.class_table import COMMON, COMMON_NAMES
from semraft.data.labels.label_tables import contradiction, count_ids, label_files
from semraft.data.labels.taxonomy import classes_of, read_source_ids, table_name
from semraft.ops.class_lists import has_own_classes
from semraft.sample import (
    IGNORE_LABEL,
    AnyTable,
    DamagedFile,
    FlowDataset,
    FlowSample,
    Pair,
    Problem,
    WrongSize,
    spread,
)
from semraft.sample.datasets import count_text
from semraft.system.limits import usable_cores
from semraft.system.notices import join_some, limit_lines, option

LABEL_FILES = 50
"""Number of evenly spaced label files that are read to identify the label table."""
MAX_MOVING_FRAC = 0.8
"""A mask of moving objects is considered inverted if it covers more than this fraction of a frame."""
MAX_NAMED = 20


@dataclass(frozen=True, kw_only=True, slots=True)
class FlowStatistics:
    """Statistics over the valid pixels of all pairs that were read."""

    valid_frac: float
    u_mean_px: float
    v_mean_px: float
    magnitude_mean_px: float
    magnitude_max_px: float


@dataclass(frozen=True, kw_only=True, slots=True)
class Report:
    """The result of `check_dataset`. A field is None if no pair with the data for it could be read."""

    dataset: str
    split: str
    pairs: int
    pairs_read: int
    provides: tuple[str, ...]
    problems: tuple[Problem, ...]
    image_sizes: dict[str, int]
    class_frac: dict[str, float] | None
    source_class_frac: dict[str, float] | None
    """Pixel fraction of each class in the label table, or of a pack that has classes of its own."""
    label_table: AnyTable | None
    """The table that was used to read the label files."""
    doubtful_table: str
    """A message if the label files clearly hold the ids of another table, and empty otherwise."""
    flow: FlowStatistics | None
    alignment: Alignment | None
    has_flow_files: bool = True
    """False for frames without ground-truth flow, which are suitable for unsupervised training."""
    split_overlaps: tuple[str, ...] = ()
    """Warnings about scenes and ground truth that occur in both splits. They do not fail the check."""
    scene_changes: tuple[str, ...] = ()
    """Ids of pairs without ground truth whose frames seem to show different scenes. They only cause a
    warning."""
    stills: int = 0
    """The number of still images among `pairs`."""
    all_labels_ignored: bool = False
    """Whether label files were read, and none of their pixels has a class."""
    mostly_ignored: str = ""
    """A warning if most pixels of the label files are ignored, and empty otherwise."""
    leaks: str = ""
    """A message if some images are in two splits, and empty otherwise."""
    label_warnings: tuple[str, ...] = ()
    """Warnings about labels that may lie on another grid."""
    unstated_zeros: str = ""
    """A message if a pair has many zeros whose meaning its table does not state, and empty otherwise."""

    @property
    def sound(self) -> bool:
        """Whether every file is usable, and any ground truth has valid pixels and fits the images."""
        return not self.contradictions

    @property
    def contradictions(self) -> tuple[str, ...]:
        """One message for each reason why the check failed. Only the first unusable file is named."""
        messages = list(filter(None, (self.doubtful_table, self.leaks, self.unstated_zeros)))
        if self.problems:
            first = self.problems[0]
            messages.append(f"{len(self.problems)} unusable files, the first {first.path}: {first.detail}")
        if not self.pairs:
            messages.append("nothing found: no pair has all its files")
        elif self.flow is None and self.has_flow_files and (self.pairs_read or not self.problems):
            messages.append("no valid pixel: no readable pair has ground-truth flow")
        if self.all_labels_ignored:
            messages.append(
                "no label is usable, because every pixel is ignored: check the label files, and their "
                f"classes in classes.csv or {option('label_table')}"
            )
        return (*messages, *(self.alignment.contradictions if self.alignment is not None else ()))

    @property
    def bad_ids(self) -> tuple[str, ...]:
        """The ids of the unusable pairs, without repetitions."""
        return tuple(dict.fromkeys(problem.pair_id for problem in self.problems))

    def to_json(self) -> dict[str, Any]:
        """Convert the report to JSON-compatible values, including `sound`, `bad_ids` and the criterion."""
        fields = dataclasses.asdict(dataclasses.replace(self, problems=()))
        fields["problems"] = [bad._asdict() | {"path": str(bad.path)} for bad in self.problems]
        return fields | {"bad_ids": self.bad_ids, "sound": self.sound, "criterion": alignment.CRITERION}


class _Measured(NamedTuple):
    """The statistics of one pair. The arrays of the pair are not kept."""

    size: str
    magnitude_max_px: float
    frames: bytes
    """A digest of both frames, or empty if nothing moves."""
    sums: Sums
    """The sums of the alignment test, and pixel counts by common class and source id."""
    scene_change: bool
    zeros_frac: float


def check_dataset(
    dataset: FlowDataset,
    *,
    alignment_pairs: int = 50,
    read_pairs: int | None = None,
    progress: Callable[..., Iterable[Any]] = lambda results, total: results,
) -> Report:
    """Read the pairs of a dataset, collect their statistics, and test the alignment of some of them.

    Args:
        alignment_pairs: Number of evenly spaced pairs for the alignment test.
        read_pairs: Number of evenly spaced pairs to read. Default: all pairs.
        progress: A wrapper such as tqdm. It is called as `progress(results, total=n)` and yields the results.
    """
    numbers = spread(range(len(dataset)), len(dataset) if read_pairs is None else read_pairs)
    tested = set(spread(numbers, alignment_pairs))
    problems, misfits, scene_changes = list(dataset.problems), list[Problem](), list[str]()
    sums, sizes, longest_px, moving = Sums(), Counter[str](), 0.0, dict[bytes, Pair]()
    identities = Identities()
    unstated_zeros = ""
    pool = ThreadPoolExecutor(min(8, usable_cores()))  # Decoding releases the GIL.
    try:
        results = pool.map(lambda number: _measure(dataset, number, number in tested), numbers)
        for number, result in zip(numbers, progress(results, total=len(numbers)), strict=True):
            pair = dataset.pairs[number]
            if isinstance(result, Problem):
                problems.append(result)
                continue
            sums = alignment_errors.added(sums, result.sums)
            sizes[result.size] += 1
            if result.zeros_frac and not unstated_zeros:
                unstated_zeros = ask_for_zeros(pair.id, result.zeros_frac)
            scene_changes += [pair.id] if result.scene_change else []
            longest_px = max(longest_px, result.magnitude_max_px)
            if result.frames:
                original, path = moving.setdefault(result.frames, pair), pair.files["image1"]
                # Listing the same files twice is intentional.
                if identities.of_frame(original.files["image1"]) != identities.of_frame(path):
                    problems.append(Problem(pair.id, path, "copied", f"frames of pair {original.id}"))
            if reason := alignment.misfit(result.sums):
                path = pair.files.get("flow", Path(pair.id))
                misfits.append(Problem(pair.id, path, "misfit", f"does not fit the frames: {reason}"))
    finally:
        pool.shutdown(cancel_futures=True)  # Stop reading if the check is interrupted.
    # If half of the pairs do not fit, the whole dataset is misread, and the alignment test reports that.
    if 2 * len(misfits) < len(tested):
        problems += misfits
    table = dataset.label_table
    if table:
        source_names = [(entry.name, entry.id) for entry in classes_of(table)]
    else:
        source_names = [(entry.name, number) for number, entry in enumerate(dataset.classes)]
        source_names.append(("ignored", IGNORE_LABEL))
    roles = (dataset.roles_of(pair) for pair in dataset.pairs)
    return Report(
        dataset=dataset.name,
        split=dataset.split,
        pairs=len(dataset),
        pairs_read=sizes.total(),
        provides=tuple(sorted(dataset.provides)),
        problems=tuple(problems),
        image_sizes=dict(sizes.most_common()),
        class_frac=_shares(sums.get("labels"), COMMON.items()),
        source_class_frac=_shares(sums.get("source_ids"), source_names),
        label_table=table,
        doubtful_table=contradiction(count_ids(label_files(dataset, LABEL_FILES)), table),
        flow=_flow_statistics(sums, longest_px),
        alignment=alignment.judge(sums),
        scene_changes=tuple(scene_changes),
        unstated_zeros=unstated_zeros,
        stills=sum(pair.is_still for pair in dataset.pairs),
        all_labels_ignored=sums.get("usable_labels") == 0,
        mostly_ignored=ignored_warning([(sums.get("usable_labels", 0), sums.get("label_pixels", 0))]),
        # A synthetic pair has no files, but it always has flow.
        has_flow_files=not dataset.pairs or any("flow" in some or not some for some in roles),
    )


def _measure(dataset: FlowDataset, number: int, test_alignment: bool) -> _Measured | Problem:
    """Read one pair and return its statistics, or the problem that makes it unusable."""
    pair = dataset.pairs[number]
    try:
        sample = dataset[number]
    except DamagedFile as error:
        kind: Literal["size", "damaged"] = "size" if isinstance(error, WrongSize) else "damaged"
        return Problem(pair.id, error.path, kind, error.reason)
    if sample.moving1 is not None and (covered := float(sample.moving1.mean())) > MAX_MOVING_FRAC:
        path = pair.files.get("moving1", Path(pair.id))
        return Problem(pair.id, path, "misfit", f"{covered:.0%} of the frame are moving objects: inverted")
    flow = sample.flow[sample.valid]
    magnitude = np.hypot(flow[:, 0], flow[:, 1])
    height, width = sample.valid.shape
    sums: Sums = {
        "pixels": height * width,
        "valid": len(flow),
        "u_px": float(flow[:, 0].sum(dtype=np.float64)),
        "v_px": float(flow[:, 1].sum(dtype=np.float64)),
        "magnitude_px": float(magnitude.sum(dtype=np.float64)),
    }
    if sample.labels1 is not None:
        sums["labels"] = np.bincount(sample.labels1.ravel(), minlength=256)
    if roles := dataset.roles_of(pair) & {"labels1", "labels2"}:
        sums["usable_labels"], sums["label_pixels"] = count_labeled(sample, roles)
    if dataset.label_table is not None and dataset.origin is None and "labels1" in pair.files:
        ids = read_source_ids(pair.files["labels1"], dataset.label_table)
        sums["source_ids"] = np.bincount(ids.ravel(), minlength=256)
    elif has_own_classes(dataset.classes) and sample.class_ids1 is not None:
        sums["source_ids"] = np.bincount(sample.class_ids1.ravel(), minlength=256)
    if test_alignment and not pair.is_still:
        beside = {}
        for place, other in (("before", number - 1), ("after", number + 1)):
            if 0 <= other < len(dataset):
                with suppress(DamagedFile, OSError):
                    beside[place] = _with_own_labels(dataset[other], dataset)
        png_flow = "flow" in pair.files and ".png" in pair.files["flow"].suffixes
        sums |= alignment_errors.measure(_with_own_labels(sample, dataset), png_flow, beside)
    magnitude_max_px, frames = float(magnitude.max(initial=0)), b""
    if magnitude_max_px >= 1 and "image1" in pair.files:
        frames = b"".join(
            hashlib.blake2b(image.tobytes()).digest() for image in (sample.image1, sample.image2)
        )
    # With ground truth, the alignment test finds unrelated frames.
    scene_change = not len(flow) and not pair.is_still and is_scene_change(sample.image1, sample.image2)
    zeros_frac = measure_zeros(sample.flow, sample.valid) if pair.id in dataset._unstated_zeros else 0
    return _Measured(f"{width}x{height}", magnitude_max_px, frames, sums, scene_change, zeros_frac)


def _with_own_labels(sample: FlowSample, dataset: FlowDataset) -> FlowSample:
    """Replace the common labels by the class ids, if the common labels leave out some of the classes."""
    if not has_own_classes(dataset.classes) or sample.class_ids1 is None or sample.class_ids2 is None:
        return sample
    return dataclasses.replace(sample, labels1=sample.class_ids1, labels2=sample.class_ids2)


def _shares(
    counts: Int64[np.ndarray, " 256"] | None, names: Iterable[tuple[str, int]]
) -> dict[str, float] | None:
    """Return the fraction of the pixels of each name, given its ids, or None if there are no counts."""
    if counts is None:
        return None
    pixels = Counter[str]()
    for name, label in names:
        pixels[name] += int(counts[label])
    return {name: count / int(counts.sum()) for name, count in pixels.items()}


def _flow_statistics(sums: Sums, longest_px: float) -> FlowStatistics | None:
    if not (valid := sums.get("valid")):
        return None
    return FlowStatistics(
        valid_frac=valid / sums["pixels"],
        u_mean_px=sums["u_px"] / valid,
        v_mean_px=sums["v_px"] / valid,
        magnitude_mean_px=sums["magnitude_px"] / valid,
        magnitude_max_px=longest_px,
    )


def as_text(report: Report) -> str:
    """Format the report as text, and list the first `MAX_NAMED` problems.

    Classes are listed by the dataset's names, each with its common class.
    """
    return "\n".join(_lines(report))


def _lines(report: Report) -> Iterator[str]:
    kinds = Counter(problem.kind for problem in report.problems)
    pair_count = count_text(report.pairs, report.stills)
    yield f"{report.dataset} {report.split}: {pair_count} found, {report.pairs_read} read and valid"
    fallback = "flow only" if report.has_flow_files else "frames only"
    yield f"provides: {', '.join(report.provides) or fallback}"
    sizes = [f"{size} ({count})" for size, count in report.image_sizes.items()]
    yield f"sizes: {join_some(sizes, MAX_NAMED) or 'none'}"
    yield f"problems: {', '.join(f'{count} {kind}' for kind, count in kinds.items()) or 'none'}"
    problems = [f"{bad.kind:8} {bad.pair_id}: {bad.path}: {bad.detail}" for bad in report.problems]
    yield from (f"  {line}" for line in limit_lines(problems, MAX_NAMED))
    if not report.has_flow_files:
        yield "flow: no ground truth, so the alignment test is skipped"
    if (flow := report.flow) is not None:
        yield f"flow: valid {flow.valid_frac:.1%}, mean u {flow.u_mean_px:.2f} px, v {flow.v_mean_px:.2f} px"
        yield f"  length: mean {flow.magnitude_mean_px:.2f} px, max {flow.magnitude_max_px:.2f} px"
    if report.label_table is not None and report.source_class_frac is not None:
        yield f"classes of frame 1 by {table_name(report.label_table)}, and the common class of each:"
        for name, common in {entry.name: entry.common for entry in classes_of(report.label_table)}.items():
            if share := report.source_class_frac[name]:
                yield f"  {name:20} {share:7.2%}  {COMMON_NAMES[common] or '-'}"
    elif shares := report.source_class_frac or report.class_frac:
        yield f"{'' if report.source_class_frac else 'common '}classes of frame 1:"
        yield from (f"  {name:20} {share:7.2%}" for name, share in shares.items() if share)
    if report.mostly_ignored and not report.all_labels_ignored:
        yield f"warning: {report.mostly_ignored}"
    if (test := report.alignment) is not None:
        yield f"alignment ({test.pairs} pairs): flow {test.verdict}: {test.reason}"
        if test.labels_verdict is not None:
            yield f"  labels {test.labels_verdict}: {test.labels_reason}"
        if test.occlusion_verdict is not None:
            yield f"  occlusion {test.occlusion_verdict}: {test.occlusion_reason}"
        yield f"  photometric error {test.photometric_flow:.2f}, with zero flow {test.photometric_zero:.2f}"
        if test.verdict != "aligned":
            yield f"  error on the {test.moving_frac:.1%} of the pixels that move, by how the flow is read:"
            by_error = sorted(test.readings.items(), key=lambda reading: reading[1])
            yield from (f"    {error:7.2f}  {name}" for name, error in by_error)
            yield f"  ({alignment.CRITERION})"
    yield from (f"warning: {line}" for line in (*report.split_overlaps, *report.label_warnings))
    if report.scene_changes:
        count, names = len(report.scene_changes), ", ".join(report.scene_changes[:MAX_NAMED])
        yield f"warning: the frames of {count} pairs appear to show different scenes: {names}"
    yield f"NOT SOUND: {'; '.join(report.contradictions)}" if report.contradictions else "sound"
