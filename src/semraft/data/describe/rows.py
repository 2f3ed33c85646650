"""The rows of the table of pairs for a described folder."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path

from semraft.data.datasets.pair_table import OF_PAIRS, Zeros
from semraft.data.describe.held_out import LEFT_OUT
from semraft.data.describe.label_set import LabelSet
from semraft.data.describe.pairing import Fit, Pairs
from semraft.data.describe.probes import Validity
from semraft.data.describe.roles import Roles
from semraft.data.describe.stated import Role
from semraft.data.labels.converted import converted_path
from semraft.storage.paths import with_slashes


def table_rows(
    pairs: Pairs,
    fit: Fit | None,
    roles: Roles,
    labels: LabelSet | None,
    scene_of: dict[str, str],
    splits: Sequence[str],
    validity: Validity | None,
    zeros: Zeros | None,
    bits: int | None,
) -> Iterator[dict[str, str]]:
    """Yield the filled cells of each pair that has a split."""
    files: dict[Role, dict[Path, Path]] = defaultdict(dict)
    files |= {role: choice.family.of_frame() for role, choice in roles.chosen.items()}
    if labels:
        files["labels"] = labels.files | {image: converted_path(image) for image in labels.conversions}
    scale_u, scale_v = fit.units.scale if fit and fit.units.scale != (1, 1) else (None, None)
    holds_occlusion = fit is not None and fit.family.kind.holds_occlusion
    for (pair, flow), split in zip(pairs, splits, strict=True):
        if split == LEFT_OUT:
            continue
        cells = {
            "image1": pair.image1,
            "image2": pair.image2,
            "flow": flow,
            "valid": files["valid"].get(pair.image1),
            "invalid": files["invalid"].get(pair.image1),
            "labels1": files["labels"].get(pair.image1),
            "labels2": files["labels"].get(pair.image2),
            "instances1": files["instances"].get(pair.image1),
            "instances2": files["instances"].get(pair.image2),
            "occlusion": flow if holds_occlusion else files["occlusion"].get(pair.image1),
            "encoding": fit and fit.units.encoding,
            "scale_u": scale_u,
            "scale_v": scale_v,
            "sparse": "yes" if validity and validity.is_sparse else zeros == "unknown" and "no",
            "zeros": zeros,
            "instance_channels": " ".join(roles.instance_channels),
            "bits": bits,
            "scene": scene_of[pair.scene],
            "split": split,
        }
        if pair.is_still:
            cells = {name: cell for name, cell in cells.items() if name not in OF_PAIRS}
        yield {name: with_slashes(str(cell)) for name, cell in cells.items() if cell}
