"""The alignment test: decide whether flow, labels and occlusion masks fit the frames.

The flow is compared with its usual misreadings, with the frames and flow of the adjacent pairs, and with
motion estimated from the frames (see `alignment_errors`). The decision uses sums over the pixels of all
pairs, because a single dark or blurred pair is weak evidence.
"""

from dataclasses import dataclass
from typing import Literal

import numpy as np

from semraft.data.checks.alignment_errors import (
    AS_READ,
    COLOR,
    ESTIMATED,
    FLIPPED,
    MOVING_PX,
    TEXTURE,
    ZERO_FLOW,
    Errors,
    Sums,
)

Verdict = Literal["aligned", "not aligned", "undecided"]

MIN_MOVING_FRAC = 0.01
"""Minimum fraction of the valid pixels that must move for interpretations of the flow to be compared."""
MIN_IN_FRAME_FRAC = 0.5
"""Minimum fraction of the flow that must end inside frame 2. Otherwise it does not belong to the frames."""
MAX_ERROR_RATIO = 0.9
"""Maximum ratio of the error of aligned flow to the error of zero flow."""
CLEARLY_BETTER_RATIO = 0.95
"""Ratio of color errors below which an alternative interpretation of the flow counts as better."""
TEXTURE_CONFIRMS_RATIO = 0.99
"""Ratio of texture errors that an interpretation with a better color error must also stay below."""
TEXTURE_DECIDES_RATIO = 0.7
"""Ratio of texture errors below which an interpretation counts as better, regardless of its color error."""
ESTIMATE_BETTER_RATIO = 0.75
"""Ratio of color errors below which motion estimated from the frames counts as better than the given flow.

The bound is stricter than for other readings, because estimated motion also follows shadows and reflections.
"""
ESTIMATE_CONFIRMS_RATIO = 0.9
"""Ratio of texture errors that estimated motion with a better color error must also stay below."""
ESTIMATE_EXPLAINS_RATIO = 0.85
"""Ratio of errors below which estimated motion is reported instead of the best alternative interpretation."""
MAX_LABEL_RATIO = 1.1
"""Labels belong to other frames if their mismatch along the flow is this multiple of the zero-flow
mismatch."""
LABELS_BETTER_RATIO = 0.7
"""Ratio of mismatched pixels below which an alternative interpretation of the labels counts as better."""
MIN_LABEL_DEVIATIONS = 3.0
"""Minimum difference between two counts of mismatched labels, in standard deviations of Poisson counts.

Rounding to whole pixels mismatches some labels at every boundary, which dominates in a few small frames.
"""
MIN_OCCLUDED_FRAC = 0.005
"""Minimum fraction of occluded pixels inside the frame for the occlusion mask to be checked."""
MIN_OCCLUDED_RATIO = 0.5
"""The occlusion mask is wrong if occluded pixels have less than this fraction of the error elsewhere."""
PAIR_BETTER_RATIO = 0.6
"""A single pair is reported if estimated motion has less than this fraction of its color error."""
CRITERION = (
    f"aligned: on pixels that move by {MOVING_PX:g} px or more, frame 2 warped along the flow leaves at "
    f"most {MAX_ERROR_RATIO:.0%} of the error of zero and of flipped flow, and no other reading is better. "
    f"Not aligned: another reading leaves less than {CLEARLY_BETTER_RATIO:.0%} of the error of the flow, or "
    f"estimated motion less than {ESTIMATE_BETTER_RATIO:.0%}, and the texture, which haze and rain hardly "
    f"change, confirms it; or more than {1 - MIN_IN_FRAME_FRAC:.0%} of the flow leaves the frame. "
    "Undecided: otherwise"
)


@dataclass(frozen=True, kw_only=True, slots=True)
class Alignment:
    """The result of the alignment test. Photometric errors are in 0..255, averaged over the channels.

    `photometric_*` cover the valid pixels that stay in the frame and are not known to be occluded. `readings`
    has the color error of each way to read the flow on the valid moving pixels. A reading that leaves the
    frame gets the error of zero flow.
    """

    pairs: int
    moving_frac: float
    photometric_flow: float
    photometric_zero: float
    readings: dict[str, float]
    verdict: Verdict
    reason: str
    labels_verdict: Verdict | None
    labels_reason: str
    occlusion_verdict: Verdict | None
    occlusion_reason: str

    @property
    def contradictions(self) -> tuple[str, ...]:
        """One message for each annotation (flow, labels, occlusion) that does not match the frames."""
        verdicts = {
            f"flow not aligned: {self.reason}": self.verdict,
            f"labels not aligned: {self.labels_reason}": self.labels_verdict,
            f"occlusion not aligned: {self.occlusion_reason}": self.occlusion_verdict,
        }
        return tuple(line for line, verdict in verdicts.items() if verdict == "not aligned")


def judge(sums: Sums) -> Alignment | None:
    """Compute the result of the test from the sums over all pairs. Return None if no pixel is valid."""
    if not sums.get("visible"):
        return None
    moving_frac, in_frame_frac = sums["moving"] / sums["visible"], sums["seen"] / sums["visible"]
    errors = _named(sums, "reading ")
    # A pair without a neighbor contributes its error as read to the readings that use the neighbor.
    for place in ("before", "after"):
        for name in errors:
            if name.endswith(f" of the pair {place}"):
                errors[name] = errors[name] + errors[AS_READ] - sums[f"own {place}"]
    readings = {name: error / max(sums["moving"], 1) for name, error in errors.items()}
    verdict, reason = _verdict(readings, sums, moving_frac, in_frame_frac)
    compared, differing = _named(sums, "labels "), _named(sums, "differ ")
    differ = {name: differing[name] / count for name, count in compared.items() if count}
    labels_verdict, labels_reason = _labels_verdict(differ, sums, moving_frac)
    occlusion_verdict, occlusion_reason = _occlusion_verdict(sums)
    return Alignment(
        pairs=int(sums["pairs"]),
        moving_frac=moving_frac,
        photometric_flow=float(sums["error_flow"][COLOR]) / max(sums["seen"], 1),
        photometric_zero=float(sums["error_zero"][COLOR]) / max(sums["seen"], 1),
        readings={name: float(error[COLOR]) for name, error in readings.items()},
        verdict=verdict,
        reason=reason,
        labels_verdict=labels_verdict,
        labels_reason=labels_reason,
        occlusion_verdict=occlusion_verdict,
        occlusion_reason=occlusion_reason,
    )


def _named(sums: Sums, kind: str) -> Sums:
    """Return the sums whose names start with `kind`, without that prefix."""
    return {name.removeprefix(kind): value for name, value in sums.items() if name.startswith(kind)}


def misfit(sums: Sums) -> str:
    """Explain why the flow of one pair does not match its frames. Return an empty string if unsure."""
    alignment = judge(sums)
    if alignment is None or alignment.verdict != "not aligned":
        return ""
    estimated = sums["still_estimated"][COLOR] / sums["visible"]
    return alignment.reason if estimated < PAIR_BETTER_RATIO * alignment.photometric_flow else ""


def _reading_is_better(alternative: Errors, as_read: Errors) -> bool:
    """Return whether another interpretation of the flow explains the frames clearly better."""
    if alternative[TEXTURE] < TEXTURE_DECIDES_RATIO * as_read[TEXTURE]:
        return True
    return bool((alternative < as_read * (CLEARLY_BETTER_RATIO, TEXTURE_CONFIRMS_RATIO)).all())


def estimate_is_better(estimated: Errors, as_read: Errors) -> bool:
    """Return whether estimated motion explains the frames clearly better, in both color and texture."""
    return bool((estimated < as_read * (ESTIMATE_BETTER_RATIO, ESTIMATE_CONFIRMS_RATIO)).all())


def _compare(alternative: Errors, as_read: Errors) -> str:
    """Format two errors for a message: in color, or in texture if only the texture shows the difference."""
    kind, channel = ("error", COLOR) if alternative[COLOR] < as_read[COLOR] else ("texture error", TEXTURE)
    return f"({kind} {alternative[channel]:.2f}, {AS_READ} {as_read[channel]:.2f})"


def _static_verdict(sums: Sums, moving_frac: float) -> tuple[Verdict, str]:
    """Check that the frames show no motion if the flow is almost zero."""
    still = f"{moving_frac:.2%} of the valid pixels move"
    kinds = ("zero", "of_size", "estimated")
    zero, of_size, estimated = (sums[f"still_{kind}"] / sums["visible"] for kind in kinds)
    if estimate_is_better(of_size, zero):
        return "not aligned", (
            f"{still}; better: in parts of the frame's width and height {_compare(of_size, zero)}"
        )
    if estimate_is_better(estimated, zero):
        return "not aligned", (
            f"{still}, but the frames do: better: {ESTIMATED} {_compare(estimated, zero)}: validity is "
            "inverted, or the flow was lost or scaled down"
        )
    return "undecided", f"too little motion: {still}"


def _verdict(
    readings: dict[str, Errors], sums: Sums, moving_frac: float, in_frame_frac: float
) -> tuple[Verdict, str]:
    """Apply `CRITERION` to the flow, and return the verdict with its reason."""
    if moving_frac < MIN_MOVING_FRAC:
        return _static_verdict(sums, moving_frac)
    as_read, estimated = readings[AS_READ], readings[ESTIMATED]
    better = {name: e for name, e in readings.items() if name != ESTIMATED and _reading_is_better(e, as_read)}
    best = min(better.values(), key=lambda error: float(error.prod()), default=as_read)
    unexplained = not better or (estimated < ESTIMATE_EXPLAINS_RATIO * best).all()
    if unexplained and estimate_is_better(estimated, as_read):
        return "not aligned", (
            f"better: {ESTIMATED} {_compare(estimated, as_read)}: the flow belongs to other frames or to "
            "another camera, or the frames were cropped or resized"
        )
    if better:
        names = [name for name, error in better.items() if (CLEARLY_BETTER_RATIO * error <= best).all()]
        return "not aligned", f"better: {' or '.join(names)} {_compare(best, as_read)}"
    if in_frame_frac < MIN_IN_FRAME_FRAC:
        return "not aligned", f"{1 - in_frame_frac:.0%} of the flow leaves the frame"
    # Zero flow by itself would be too easy to beat, because interpolation smooths noise along any flow.
    # Flipped flow is smoothed just as much.
    baseline = np.minimum(readings[ZERO_FLOW], readings[FLIPPED])
    for kind, channel in (("error", COLOR), ("texture error", TEXTURE)):
        if as_read[channel] < MAX_ERROR_RATIO * baseline[channel]:
            return (
                "aligned",
                f"{kind} {as_read[channel]:.2f}, with zero or flipped flow {baseline[channel]:.2f}",
            )
    return "undecided", f"error {as_read[COLOR]:.2f}, with zero or flipped flow {baseline[COLOR]:.2f}"


def _labels_verdict(differ: dict[str, float], sums: Sums, moving_frac: float) -> tuple[Verdict | None, str]:
    """Check that the labels agree better along the flow than with zero flow or another interpretation."""
    if AS_READ not in differ or ZERO_FLOW not in differ:
        return None, ""
    as_read, zero = differ[AS_READ], differ[ZERO_FLOW]
    if moving_frac < MIN_MOVING_FRAC:
        return "undecided", "too little motion"

    def is_significant(rival: float) -> bool:
        return bool(
            as_read - rival > MIN_LABEL_DEVIATIONS * np.sqrt((as_read + rival) / sums[f"labels {AS_READ}"])
        )

    candidates = {name: share for name, share in differ.items() if _follow_flow(name, sums)}
    best = min(candidates.values())
    if best < LABELS_BETTER_RATIO * as_read and is_significant(best):
        better = [name for name, share in candidates.items() if LABELS_BETTER_RATIO * share <= best]
        return "not aligned", f"better: {' or '.join(better)} ({best:.2%} differ, {as_read:.2%} {AS_READ})"
    if as_read > MAX_LABEL_RATIO * zero and is_significant(zero):
        return "not aligned", f"{as_read:.2%} of the pixels differ along the flow, {zero:.2%} with zero flow"
    reason = f"{as_read:.2%} of the pixels differ, {zero:.2%} with zero flow"
    return ("aligned" if as_read < MAX_ERROR_RATIO * zero else "undecided"), reason


def _follow_flow(name: str, sums: Sums) -> bool:
    """Return False for the labels of another pair if the flow helps them no more than the labels as read.

    The labels of a scene with fewer boundaries differ in fewer pixels along any flow.
    """
    if (unwarped := sums.get(f"unwarped {name}")) is None:
        return True
    alternative, as_read, zero = (sums[f"differ {reading}"] for reading in (name, AS_READ, ZERO_FLOW))
    return bool(alternative * zero < LABELS_BETTER_RATIO * as_read * unwarped)


def _occlusion_verdict(sums: Sums) -> tuple[Verdict | None, str]:
    """Check the occlusion mask: occluded pixels must match worse along the flow than visible ones."""
    if "covered" not in sums:
        return None, ""
    if sums["covered"] < MIN_OCCLUDED_FRAC * (sums["covered"] + sums["seen"]) or not sums["seen"]:
        return "undecided", "almost no pixel inside the frame is occluded"
    covered, seen = sums["error_covered"][COLOR] / sums["covered"], sums["error_flow"][COLOR] / sums["seen"]
    reason = f"error {covered:.2f} where occluded, {seen:.2f} where visible"
    if covered < MIN_OCCLUDED_RATIO * seen:
        return "not aligned", f"{reason}: the mask is inverted, or belongs to other frames"
    return ("aligned" if covered > seen else "undecided"), reason
