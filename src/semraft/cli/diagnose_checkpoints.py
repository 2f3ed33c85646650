"""The output of `semraft diagnose` for checkpoints."""

from collections.abc import Iterator, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

from semraft.data.files.pictures import read_full_depth, scale_together
from semraft.evaluation.checkpoint_diagnosis import CheckpointDiagnosis, judge_checkpoints, measure_checkpoint
from semraft.evaluation.mask_factor import select_unscaled
from semraft.evaluation.upsampling import MAX_SIZE, synthetic_pairs
from semraft.models.state_dicts import shorten
from semraft.results.diagnosis import upsampling as rule
from semraft.results.report.text_layout import align, wrap
from semraft.sample import Image
from semraft.system.quoting import shell_command

COLUMNS = ("checkpoint", "top logit", "mean logit", "top weight", "finding", "step", "unscaled")
STATES = {
    rule.RISING: "The mean logit has run away from zero, where healthy training keeps it. This precedes a "
    "collapse, in which the weights sharpen and the error grows.",
    rule.SATURATED: "One of nine neighbors gets nearly all the weight, so the flow consists of blocks.",
    rule.FLAT: "All nine neighbors get nearly the same weight, so the flow consists of blocks.",
}
CAUSES = {
    rule.COLLAPSE: "A softmax in half precision can drive the mean logit up (docs/findings.md). If the "
    f"training code has one, go back to an earlier checkpoint and {rule.REMEDY}. If its softmax is already "
    "in float32, this is not the cause.",
    rule.HIGH_RATE: "Large updates saturate the weights in any precision. Train again from an earlier "
    "checkpoint, with a lower learning rate.",
    rule.INITIAL_WEIGHTS: "The run began with saturated weights. Start it from other weights.",
    rule.UNTRAINED_MASK: "The mask head has not learned. It is new, was left out when weights were loaded, "
    "or gets no gradient. A high learning rate or a dominant smoothness loss can also keep it flat.",
}


def diagnose_checkpoints(
    names: Sequence[str], images: tuple[Path, Path] | None, unscaled_mask: Sequence[str] | None
) -> tuple[list[CheckpointDiagnosis], dict[str, str]]:
    """Return the diagnoses of the usable checkpoints, and the reason why each other one is unusable."""
    unscaled = select_unscaled(names, unscaled_mask)
    pairs = synthetic_pairs() if images is None else [_read_pair(*images)]
    measured = []
    unreadable = {}
    for name in names:
        try:
            measured.append(measure_checkpoint(name, pairs, name in unscaled))
        except (ValueError, OSError) as error:
            unreadable[name] = str(error) if name in str(error) else f"{name}: {error}"
    return list(judge_checkpoints(measured)), unreadable


def _read_pair(first: Path, second: Path) -> tuple[Image, Image]:
    image1, image2 = scale_together([read_full_depth(first), read_full_depth(second)])
    if image1.shape != image2.shape:
        raise ValueError(f"--images: {first} and {second} differ in size: pass two frames of one video")
    return image1, image2


def as_json(diagnosis: CheckpointDiagnosis) -> dict[str, Any]:
    """Return the entry of a checkpoint in the output of `--json`."""
    return {
        "checkpoint": diagnosis.checkpoint.name,
        "upsampling": diagnosis.upsampling and asdict(diagnosis.upsampling),
        "causes": list(diagnosis.causes),
        "findings": list(diagnosis.states),
        "step": diagnosis.checkpoint.step,
        "left_out": list(diagnosis.left_out),
    }


def as_text(diagnoses: Sequence[CheckpointDiagnosis], images: tuple[Path, Path] | None) -> str:
    """Format a table of the checkpoints, and explain its findings and their possible causes."""
    source = "synthetic pairs"
    if images is not None:
        source = f"{images[0]} and {images[1]} (at most their central {MAX_SIZE[0]} x {MAX_SIZE[1]} pixels)"
    title = wrap(f"The convex upsampling on {source}, as means over the pixels:")
    table = align([COLUMNS, *map(_cells, diagnoses)])
    return "\n\n".join([title, table, *_explain_findings(diagnoses), *map(wrap, _list_limits(diagnoses))])


def _cells(diagnosis: CheckpointDiagnosis) -> tuple[str, ...]:
    step = "-" if diagnosis.checkpoint.step is None else str(diagnosis.checkpoint.step)
    if (measured := diagnosis.upsampling) is None:
        return diagnosis.checkpoint.name, "-", "-", "-", "not measured", step, "-"
    figures = (f"{measured.top_logit:z.1f}", f"{measured.mean_logit:z.1f}", f"{measured.top_weight:.2f}")
    unscaled = (
        "-" if diagnosis.checkpoint.run or diagnosis.is_unscaled else f"{measured.unscaled_top_weight:.2f}"
    )
    return diagnosis.checkpoint.name, *figures, ", ".join(diagnosis.states) or "none", step, unscaled


def _explain_findings(diagnoses: Sequence[CheckpointDiagnosis]) -> Iterator[str]:
    if states := [state for state in STATES if any(state in diagnosis.states for diagnosis in diagnoses)]:
        yield "\n".join(wrap(f"{state}: {STATES[state]}") for state in states)
    elif any(diagnosis.upsampling for diagnosis in diagnoses):
        yield "The measured weights are neither saturated nor flat."
    by_causes: dict[tuple[tuple[str, ...], Path | None], list[str]] = {}
    for diagnosis in diagnoses:
        if diagnosis.causes:
            key = (tuple(diagnosis.causes), diagnosis.checkpoint.run)
            by_causes.setdefault(key, []).append(diagnosis.checkpoint.name)
    for (causes, run), (name, *others) in by_causes.items():
        lines = [f"Possible causes for {name}" + (f" and {len(others)} more:" if others else ":")]
        lines += [wrap(f"{cause}: {CAUSES[cause]}", "  - ") for cause in causes]
        if run:
            lines.append(f"The run's records show more: {shell_command('semraft', 'diagnose', run)}")
        yield "\n".join(lines)


def _explain_factor(diagnoses: Sequence[CheckpointDiagnosis]) -> Iterator[str]:
    """State the assumed factor for the checkpoints whose training code is unknown."""
    weights = {
        diagnosis.checkpoint.name: diagnosis.upsampling.unscaled_top_weight
        for diagnosis in diagnoses
        if diagnosis.upsampling and not (diagnosis.checkpoint.run or diagnosis.is_unscaled)
    }
    if not weights:
        return
    text = (
        "The findings assume RAFT's factor 0.25 on the mask. If the training code lacked that factor, the "
        "top weight is in the column `unscaled`, and --unscaled-mask gives the findings."
    )
    if saturated := [name for name, weight in weights.items() if weight > rule.COLLAPSED_WEIGHT]:
        text += f" In that case, the weights of {shorten(saturated, 3)} are saturated."
    yield text


def _list_limits(diagnoses: Sequence[CheckpointDiagnosis]) -> Iterator[str]:
    yield from _explain_factor(diagnoses)
    if left_out := {name for diagnosis in diagnoses for name in diagnosis.left_out}:
        yield (
            f"These tensors were left out, so the figures hold only if the flow does not depend on them: "
            f"{shorten(left_out)}."
        )
    if not all(diagnosis.upsampling for diagnosis in diagnoses):
        yield "A network without RAFT's convex upsampling, such as RAFT small, is not measured."
