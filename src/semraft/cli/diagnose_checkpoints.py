"""The output of `semraft diagnose` for checkpoints, which have no record of their training."""

import sys
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from json import dumps
from pathlib import Path

from semraft.data.files.pictures import read_image
from semraft.evaluation.upsampling import Upsampling, measure_upsampling, synthetic_pairs
from semraft.models.weights import load_model
from semraft.results.diagnosis.upsampling import COLLAPSE, COLLAPSED_WEIGHT, REMEDY
from semraft.results.report.text_layout import align, wrap
from semraft.sample import Image

COLUMNS = ("checkpoint", "top logit", "mean logit", "top weight", "finding")


def diagnose_checkpoints(checkpoints: Sequence[str], images: tuple[Path, Path] | None, json: bool) -> int:
    """Print the figures of each checkpoint's upsampling. An unusable one is skipped, with exit code 1."""
    pairs = synthetic_pairs() if images is None else [_read_pair(*images)]
    measured: dict[str, Upsampling | None] = {}
    unreadable = {}
    for name in checkpoints:
        try:
            measured[name] = measure_upsampling(load_model(name), pairs)
        except (ValueError, OSError) as error:
            unreadable[name] = str(error) if name in str(error) else f"{name}: {error}"
            if len(checkpoints) == 1:
                raise ValueError(unreadable[name]) from error
            print(f"! skipped {unreadable[name]}", file=sys.stderr)
    if json:
        rows = [
            {"checkpoint": name, "upsampling": found and asdict(found), "causes": _causes(found)}
            for name, found in measured.items()
        ]
        print(dumps({"checkpoints": rows, "unreadable": unreadable}, indent=2))
    elif measured:
        source = f"{len(pairs)} synthetic pairs" if images is None else f"{images[0]} and {images[1]}"
        print(f"The convex upsampling on {source}, as means over the pixels:\n")
        print(align([COLUMNS, *(_cells(name, found) for name, found in measured.items())]))
        print(f"\n{wrap(_conclusion(measured))}")
    return 1 if unreadable else 0


def _read_pair(first: Path, second: Path) -> tuple[Image, Image]:
    image1, image2 = read_image(first), read_image(second)
    if image1.shape != image2.shape:
        raise ValueError(f"--images: {first} and {second} differ in size: pass two frames of one video")
    return image1, image2


def _causes(found: Upsampling | None) -> list[str]:
    return [COLLAPSE] if found and found.is_collapsed else []


def _cells(name: str, found: Upsampling | None) -> tuple[str, ...]:
    if found is None:
        return name, "-", "-", "-", "not measured"
    figures = (f"{found.top_logit:.1f}", f"{found.mean_logit:.1f}", f"{found.top_weight:.2f}")
    return name, *figures, COLLAPSE if found.is_collapsed else "none"


def _conclusion(measured: Mapping[str, Upsampling | None]) -> str:
    known = [found for found in measured.values() if found]
    sentences = []
    if any(found.is_collapsed for found in known):
        sentences.append(
            "In a collapsed upsampling, one of nine neighbors gets nearly all the weight, so the flow "
            "consists of blocks. A softmax in half precision can cause this (docs/divergence.md). Train "
            f"again from an earlier checkpoint, and {REMEDY}."
        )
    elif known:
        sentences.append(
            f"No top weight is above {COLLAPSED_WEIGHT:g}, so there is no collapse. The size of the logits "
            "alone is no finding, but logits that multiply between checkpoints can precede one."
        )
    if len(known) < len(measured):
        sentences.append("A network without RAFT's convex upsampling, such as RAFT small, is not measured.")
    return " ".join(sentences)
