"""What a job reports about its settings, and about the pairs that it has predicted."""

from collections import Counter
from collections.abc import Collection
from pathlib import Path
from typing import NamedTuple

from semraft.data.frames import FramePairs
from semraft.data.frames.reading import describe_scene_changes
from semraft.inference.jobs.resume import Progress
from semraft.inference.writers.class_comparison import ClassCounts
from semraft.inference.writers.overlay import Overlay
from semraft.inference.writers.tables import MeanSpeed, PairFacts
from semraft.inference.writers.trajectory import GUESSES
from semraft.models.running.settings import Settings
from semraft.system.notices import option, warn


class JobResult(NamedTuple):
    """What a job has done with one input."""

    name: str
    found: FramePairs
    written: int = 0
    counts: Counter[str] = Counter()  # noqa: RUF012 (never changed)
    """The number of pairs with each outcome of `list_outcomes`, and of those that are a "cut"."""
    objects: str = ""
    overlay: Overlay | None = None
    tables: tuple[Path, ...] = ()
    page: Path | None = None
    workspace: Path | None = None
    number: int = 0
    """The position of the input among the call's inputs."""
    difference_px: float | None = None
    """The mean distance between the flows of two networks, if they were compared."""
    formats: tuple[str, ...] = ()
    class_counts: ClassCounts | None = None
    """The comparison of the classes, if both networks have a decoder."""
    segmented: int = 0
    """The number of images that were segmented without a pair. If there is no pair, `written` equals it."""
    mean_speed: MeanSpeed = MeanSpeed()
    color_scale_px: float | None = None
    """The flow that has the full color in all color images, if they share one scale."""


def describe_settings(settings: Settings, uses_sequence: bool, workers: int) -> str:
    """Name the post-processing and the other settings in one line."""
    network = f"{settings.num_updates or 'its own'} iterations in {settings.precision}"
    if settings.fast or settings.short_pass:
        first = "DIS" if settings.fast else "a short pass of the network"
        flows = [f"initial flow: {first}", f"pairs that are not rigid: the network with {network}"]
    else:
        flows = [f"initial flow: the network with {network}"]
    parts = [
        f"post-processing: {settings.finish}",
        *flows,
        *(["each pair builds on the earlier ones"] if uses_sequence else []),
        *([f"longer side: at most {settings.max_side} px"] if settings.max_side else []),
        *([f"workers: {workers}"] if workers else []),
    ]
    return "; ".join(parts)


def list_outcomes(facts: PairFacts, is_drive: bool) -> list[str]:
    """Return the counts to which a pair with a scene adds. Only the pairs of a drive can have a speed."""
    scene = facts.scene
    if facts.step.is_repeated:
        return ["repeated"]
    is_metric = is_drive and facts.has_scale
    applies = {
        "rejected": scene.is_rejected,
        "refined": not scene.is_rejected,
        "driving": facts.status == "driving",
        "standing": facts.status == "standing",
        "no road": not (scene.is_rejected or scene.has_road or facts.status == "standing"),
        "no distance": is_metric and facts.travel.distance_m is None,
        "no speed": is_metric and facts.travel.speed_m_s is None,
        "uncertain": is_metric and facts.is_too_uncertain,
    }
    return [outcome for outcome, is_true in applies.items() if is_true]


def describe_incomplete_pairs(progress: Progress, formats: Collection[str]) -> list[str]:
    """Return the notices about the pairs whose results lack something."""
    no_masks = ", and they have no _moving.png" if "moving" in formats else ""
    consequences = {
        "not finite": ("have NaN or infinite flow", f"use other weights or another {option('precision')}"),
        "rejected": ("show no rigid scene", f"their flow is not refined by the geometry{no_masks}"),
        "uncertain": (
            "have no speed, because the lens and the height make it too uncertain",
            f"state {option('camera_height')} and {option('field_of_view')}",
        ),
        **{kind: (f"are marked as {kind} in the trajectory", about) for kind, about in GUESSES.items()},
    }
    if "depth" in formats:
        consequences["no distance"] = "have no known distance of travel", "their depth is NaN"
    counts = progress.counts
    examples = progress.examples
    untimed = f"the trajectory has frame numbers in place of times: {option('frames_per_s')} gives the rate"
    return [
        *([untimed] if "untimed" in counts else []),
        *([describe_scene_changes(examples["cut"], counts["cut"])] if "cut" in counts else []),
        *(
            f"{counts[kind]} of {progress.done} pairs {fact} (the first is {examples[kind][0]}): {result}"
            for kind, (fact, result) in consequences.items()
            if kind in counts
        ),
    ]


def warn_of_input(frames: FramePairs) -> None:
    """Issue the notices about an input that has been read, which the command prints in its summary."""
    left_out = [f"{len(frames.left_out)} left out, such as {frames.left_out[0]}"] if frames.left_out else []
    for notice in filter(None, (frames.gaps, *frames.notices, *left_out)):
        warn(notice)
