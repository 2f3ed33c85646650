"""The meaning of a flow of exactly zero in each scene of a folder."""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from semraft.data.checks.zeros import find_many_zeros, has_unknown_zeros
from semraft.data.datasets.pair_table import Zeros
from semraft.data.describe.description import Guess
from semraft.data.describe.pairing import Candidate, Fit, Pairs, read_frame
from semraft.data.describe.roles import Roles
from semraft.data.files.arrays import read_mask_file
from semraft.sample import DamagedFile, FlowSample, spread

SEARCHED_PAIRS = 48
"""Number of pairs, spread evenly, of which one must have zeros for the scenes to be tested."""
PAIRS_PER_SCENE = 4


def judge_zeros(folder: Path, pairs: Pairs, fit: Fit, roles: Roles, bits: int) -> dict[str, Zeros]:
    """Return the meaning of the zeros of each sequence that has many."""
    masks = {
        role: roles.chosen[role].family.of_frame() for role in roles.chosen.keys() & {"valid", "invalid"}
    }

    def judge(pair: Candidate, path: Path | None) -> Zeros | None:
        if path is None:
            return None
        with suppress(DamagedFile, OSError):
            flow, valid = fit.units.read(folder / path, use_mask=not fit.family.kind.holds_occlusion)
            for role, files in masks.items():
                if pair.image1 in files:
                    mask = read_mask_file(folder / files[pair.image1], role=role)
                    valid &= mask.shape == valid.shape and mask == (role == "valid")
            if find_many_zeros(flow, valid) is None:
                return None
            image1, image2 = (read_frame(folder / name, bits) for name in (pair.image1, pair.image2))
            if image1.shape[:2] == image2.shape[:2] == valid.shape:
                sample = FlowSample(
                    id="", scene="", dataset="", image1=image1, image2=image2, flow=flow, valid=valid
                )
                return "unknown" if has_unknown_zeros(sample) else "valid"
        return None

    if not any(judge(pair, path) for pair, path in spread(pairs, SEARCHED_PAIRS)):
        return {}
    sequences = defaultdict(list)
    for pair, path in pairs:
        sequences[pair.scene].append((pair, path))
    meanings: dict[str, Zeros] = {}
    for name, sequence in sequences.items():
        for pair, path in spread(sequence, PAIRS_PER_SCENE):
            if meanings.get(name) != "unknown" and (meaning := judge(pair, path)):
                meanings[name] = meaning
    return meanings


def guesses_of_zeros(pairs: Pairs, zeros: Mapping[str, Zeros]) -> Iterator[Guess]:
    """Describe what a flow of exactly zero is taken for."""
    findings = {
        "unknown": ("stands for unknown flow", "the frames move there, or the other vectors are scattered"),
        "valid": ("is true", "the frames show no motion there"),
    }
    for meaning, (found, why) in findings.items():
        if count := sum(zeros.get(pair.scene) == meaning for pair, _ in pairs):
            summary = f"a flow of exactly 0 {found} in {count} of {len(pairs)} pairs"
            yield Guess("zeros", summary, "likely", f"{why} (change it in the column zeros)")
