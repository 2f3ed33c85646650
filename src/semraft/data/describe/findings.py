"""The wording of what was found in a folder, and of the files that are not used."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path

from semraft.data.describe.description import Guess
from semraft.data.describe.excluded_scenes import find_borrowed
from semraft.data.describe.held_out import LEFT_OUT
from semraft.data.describe.label_set import LabelSet, note_on
from semraft.data.describe.pairing import MAX_ERROR_RATIO, NEXT, Fit, Pairs
from semraft.data.describe.probes import Validity
from semraft.data.describe.roles import Roles
from semraft.data.describe.series import Series
from semraft.data.describe.stated import Stated
from semraft.data.file_names import group_name
from semraft.data.labels.converted import CONVERTED
from semraft.data.labels.label_images import Sure
from semraft.system.notices import join_some


def guess_of_frames(series: Series, bits: int | None, stated: Stated) -> Guess:
    """Describe the frames and their bit depth."""
    frames = [(kind, paths) for kind, paths in series if kind.name == "frames"]
    names = join_some([group_name(paths) for _, paths in frames], 3)
    summary = f"{sum(len(paths) for _, paths in frames)} in {names}"
    why = frames[0][0].why + (f"; 16-bit files that use {bits} bits" if bits else "")
    if bits and bits < 16 and not stated.bits:
        return Guess(
            "frames", summary, "likely", f"{why}, judging by their largest value (set it with --bits)"
        )
    return Guess("frames", summary, "sure", why)


def guesses_of_stills(count: int, why: str, stated: Stated) -> Iterator[Guess]:
    """Describe the still images, if there are any."""
    if count:
        summary = f"{count} labeled still images, which train only the segmentation decoder"
        yield Guess("stills", summary, "sure" if stated.stills else "likely", why)


def guesses_of_pairs(
    pairs: Pairs, fit: Fit | None, scene_of: dict[str, str], validity: Validity | None, stated: Stated
) -> Iterator[Guess]:
    """Describe the pairs, their flow and their scenes."""
    if not pairs:
        return
    scene_of = {pair.scene: scene_of[pair.scene] for pair, _ in pairs}
    scenes = len(set(scene_of.values()))
    summary = f"{len(pairs)} in {scenes} scene{'s' if scenes > 1 else ''}: "
    if fit is None:
        why = "by their names; there is no flow of their size to verify this"
        yield Guess("pairs", f"{summary}{pairs[0][0].how}", "guess", why)
    else:
        camera = f", camera {' '.join(fit.camera)}" if fit.camera and fit.how == NEXT else ""
        fits = fit.error <= MAX_ERROR_RATIO * fit.zero_error
        why = f"the photometric error is {fit.error:.1f} with the flow and {fit.zero_error:.1f} without it"
        yield Guess("pairs", f"{summary}{fit.how}{camera}", "sure" if fits else "guess", why)
        yield _guess_of_flow(fit, fits, validity, stated)
        if validity and any(validity.zeros_fracs):
            yield _guess_of_zeros(validity.zeros_fracs, stated)
    if scenes < len(scene_of):
        summary = f"{len(scene_of)} sequences form {scenes} scene{'s' if scenes > 1 else ''}"
        yield Guess(
            "scenes", summary, "likely", "their names or contents suggest cameras or variants of one drive"
        )


def _guess_of_zeros(fractions: Sequence[float], stated: Stated) -> Guess:
    meaning = {"unknown": "stands for unknown flow", "valid": "is true", None: "occurs"}[stated.zeros]
    summary = (
        f"a flow of exactly 0 {meaning} in {sum(map(bool, fractions))} of {len(fractions)} sampled pairs"
    )
    summary += f", on up to {max(fractions):.0%} of the pixels with a value"
    why = "stated with --zeros" if stated.zeros else "the files do not say whether it is true or unknown"
    return Guess("zeros", summary, "sure", why)


def _guess_of_flow(fit: Fit, fits: bool, validity: Validity | None, stated: Stated) -> Guess:
    kind = fit.family.kind
    units = fit.units
    summary = f"{len(fit.family.files)} in {fit.family.name}"
    summary += f" in the encoding {units.encoding}" if units.encoding else ""
    summary += f", scaled by {units.scale}" if units.scale != (1, 1) else ""
    if validity:
        summary += f", {'sparse' if validity.is_sparse else 'dense'}, {validity.valid_frac:.0%} valid"
    why = kind.why + ("; their array `mask` marks occluded pixels" if kind.holds_occlusion else "")
    sure: Sure = "sure"
    if not fits:
        sure = "guess"
        why += ", but they do not explain the frames: check --encoding and --flow-scale"
    elif stated.units is None and units.encoding != kind.encoding:
        sure = "likely"
        why += "; this encoding explains the frames best (override with --encoding)"
    return Guess("flow", summary, sure, why)


def guesses_of_labels(labels: LabelSet | None, paired: set[Path]) -> Iterator[Guess]:
    """Describe the labels, if there are any."""
    if labels is None:
        return
    classes = labels.classes
    count = len(labels.conversions or set(labels.files.values()))
    summary = f"{count} in {labels.name}: {classes.found}"
    if missing := len(paired - labels.files.keys()):
        summary += f"; {missing} frames have none"
    why = classes.why + (f"; training reads them as masks from {CONVERTED}/" if labels.conversions else "")
    if labels.rival:
        why = f"{labels.rival} could be the labels as well: choose with --labels; {why}"
    yield Guess("labels", summary, "guess" if labels.rival else classes.sure, why)


def guesses_of_roles(roles: Roles) -> Iterator[Guess]:
    """Describe the instances and the masks of the flow."""
    for role, (family, sure, why) in roles.chosen.items():
        summary = f"{len(family.files)} in {family.name}"
        if role == "instances" and roles.instance_channels:
            summary += f", in the channels {' '.join(roles.instance_channels)}"
        yield Guess(role, summary, sure, why)


def guesses_of_matches(
    pairs: Pairs, labels: LabelSet | None, roles: Roles, excluded: Sequence[Path]
) -> Iterator[Guess]:
    """Describe the ground truth that may not belong to its frames."""
    flows = {pair.image1: flow for pair, flow in pairs if flow}
    if repeated := [(pair.image1, flow) for pair, flow in pairs if flow != flows.get(pair.image1)]:
        frame, flow = repeated[0]
        summary = f"{frame} has several flow files, such as {flow} and {flows[frame]}"
        yield Guess("flow", summary, "guess", "a pair can have only one: select the forward flow with --flow")
    # Annotations have a note of their own.
    masks = {image: path for image, path in labels.files.items() if path.suffix != ".json"} if labels else {}
    chosen = flows, masks, *(choice.family.of_frame() for choice in roles.chosen.values())
    if borrowed := next((text for files in chosen for text in find_borrowed(files, excluded)), None):
        why = "this is right only for a copy of that frame; otherwise leave such files out with --ignore"
        yield Guess("names", borrowed, "guess", why)


def describe_unusable(series: Series) -> list[str]:
    """Describe the labels that cannot be read, with one line for all files that have the same reason."""
    files: dict[str, list[Path]] = defaultdict(list)
    for kind, paths in series:
        if kind.name == "unusable":
            files[kind.why] += paths
    lines = []
    for why, (first, *others) in files.items():
        more = f" (and {len(others)} more)" if others else ""
        lines.append(f"{first}{more} {why}")
    return lines


def describe_left_out(pairs: Pairs, splits: Sequence[str]) -> list[str]:
    """Describe the pairs that belong to no split."""
    firsts = [pair.image1 for (pair, _), split in zip(pairs, splits, strict=True) if split == LEFT_OUT]
    return note_on("rows that would put an image or its copy into two splits", firsts)


def describe_unused(series: Series, used: set[Path], why: str) -> Iterator[str]:
    """Describe the files of no known kind, and the frames that are not `used`."""
    for kind, paths in series:
        if not (left := [path for path in paths if path not in used]):
            continue
        if kind.name == "other":
            yield f"{group_name(left)}: {kind.why}"
        elif kind.name == "frames":
            yield f"{group_name(paths)}: {len(left)} of {len(paths)} frames {why}, e.g. {left[0]}"
