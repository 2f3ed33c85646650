"""The `files` dataset: the pairs and still images that a table lists, with whatever ground truth they have.

The table is `pairs.csv` or `pairs.jsonl` in the dataset's folder, and `classes.csv` beside it lists the
classes of the label files. `semraft data describe` writes a first version of both. A pair without a flow file
has no valid pixel, and in a pair without label files all pixels are ignored.
"""

import functools
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import numpy as np
from jaxtyping import Int32

from semraft.data.datasets.pair_table import TABLES, Storage, read_pair_table
from semraft.data.datasets.pairs import (
    UNKNOWN,
    Fields,
    Readers,
    make_dataset,
    new_listing,
    placeholders,
    read_frames,
)
from semraft.data.datasets.turned_images import is_read_upright
from semraft.data.files.arrays import read_mask_file, validity_key
from semraft.data.files.channels import CHANNELS, Channels, alpha_holds_ids, join_channels, read_samples
from semraft.data.files.pictures import holds_ids, read_ids
from semraft.data.labels.class_table import as_public, earlier_tables, read_own_table, stuff_of
from semraft.data.labels.converted import warn_if_outdated
from semraft.data.labels.label_images import all_hold_ids, identify_classes
from semraft.data.labels.label_sizes import RESIZE_THEM, is_rescaled, resize_labels
from semraft.data.labels.label_tables import LOOKED_AT
from semraft.data.labels.native_classes import label_fields, native_classes
from semraft.data.labels.taxonomy import read_source_ids
from semraft.sample import (
    AnyTable,
    Choose,
    DamagedFile,
    FlowDataset,
    FramePart,
    LabelTable,
    OwnTable,
    Pair,
    WrongSize,
    spread,
)
from semraft.sample.datasets import files_to_read
from semraft.storage.table_rows import notify_once
from semraft.system.notices import option
from semraft.system.quoting import shell_command

CLASSES_FILE = "classes.csv"


def index(root: Path, split: str, label_table: LabelTable | None = None) -> FlowDataset:
    """Your own files, listed in a table that `semraft data describe` writes.

    Args:
        root: The folder that holds the table.
        split: `train`, `val` or `test`. Rows without a split are training pairs.
        label_table: A public label table to use instead of `classes.csv`.

    Raises:
        ValueError: If there is no table, a row of a table is invalid, or no row belongs to the split.
    """
    path = next((root / name for name in TABLES if (root / name).is_file()), None)
    if path is None:
        command = shell_command("semraft", "data", "describe", root)
        raise ValueError(f"files: {root} has no {' or '.join(TABLES)}: `{command}` writes one")
    rows = read_pair_table(path)
    warn_if_outdated(root)
    chosen = {name: row for name, row in rows.items() if row.split == split}
    if not chosen and split == "test":
        raise ValueError(
            f"files: no row of {path} has the split test: enter it in the column split, or use the split "
            "val, under which `semraft data describe` lists a folder `test` if there is no folder `val`"
        )
    if not chosen:
        raise ValueError(
            f"files: no row of {path} has the split {split}; {option('data.split', 0.2)} in training and "
            f"{option('held_out', 0.2)} in evaluate hold out a part of the training pairs"
        )
    # Missing labels and instances have a neutral value. A missing occlusion mask has none.
    counts = Counter(role for row in rows.values() for role in row.paths)
    fields = frozenset(UNKNOWN.keys() & counts.keys())
    if not any("image2" in row.paths for row in chosen.values()):
        fields -= {"labels2", "instances2"}
    if counts["occluded1"] == len(rows):
        fields |= {"occluded1"}
    labels = [text for row in rows.values() if (text := row.paths.get("labels1") or row.paths.get("labels2"))]
    sample = [root / text for text in spread(labels, LOOKED_AT)]
    table = _label_table(root, label_table, sample) if labels else None
    full_path = functools.cache(root.joinpath)  # Consecutive pairs share their frames.
    pairs = (
        Pair(
            id=name,
            scene=f"files/{row.scene}",
            files={role: full_path(text) for role, text in row.paths.items()},
        )
        for name, row in chosen.items()
    )
    storages = {name: row.storage for name, row in chosen.items()}
    read = functools.partial(_read, table=table, fields=fields, storages=storages)
    sparse = any(row.storage.sparse for row in rows.values())
    dataset = make_dataset("files", split, pairs, new_listing(), read, sparse=sparse)
    stated = {name: settings for name, storage in storages.items() if (settings := storage.stated())}
    if table is not None:
        dataset = replace(dataset, classes=native_classes(table), label_table=as_public(table))
    if isinstance(table, OwnTable):
        dataset = replace(dataset, earlier_readings=functools.partial(_earlier_readings, table, stated))
    unstated = frozenset(
        name for name, row in chosen.items() if "flow" in row.paths and not row.storage.zeros
    )
    # `semraft adapt` writes only true zeros, which its tables did not state up to release 0.23.0.
    is_predicted = all(row.paths.get("flow", "").endswith("_kitti.png") for row in rows.values())
    if is_predicted and (root / "request.json").is_file():
        unstated = frozenset()
    return replace(dataset, provides=fields, reading=_reading(table, stated), _unstated_zeros=unstated)


def _reading(table: AnyTable | None, stated: dict[str, list[str]]) -> str:
    """Describe the classes and the encodings for the dataset's fingerprint."""
    table = None if table is None else as_public(table)
    classes = table[1 : None if table.channel else -1] if isinstance(table, OwnTable) else table
    return repr((classes, stated))


def _earlier_readings(table: OwnTable, stated: dict[str, list[str]]) -> Iterator[str]:
    return (_reading(earlier, stated) for earlier in earlier_tables(table))


def _label_table(root: Path, name: LabelTable | None, label_files: Sequence[Path]) -> AnyTable:
    """Return the label table from `classes.csv`, or the named table adapted to the encoding of the files."""
    if name is None:
        if not (root / CLASSES_FILE).is_file():
            raise ValueError(
                f"files: the table in {root} lists labels, but there is no {CLASSES_FILE} with their "
                "classes: `semraft data describe` writes one, or name a public table with "
                f"{option('label_table')} ({option('data.label_table')} in training)"
            )
        return read_own_table(root / CLASSES_FILE, label_files)
    if name == "virtual-kitti-colours":
        return name
    guess = identify_classes(label_files, table=name)
    # VIPER's table reads RGB files by color by itself.
    is_viper_rgb = name == "viper-ids" and guess.by_color and not all_hold_ids(label_files)
    return guess.table if (guess.by_color or guess.channel) and not is_viper_rgb else name


def _read(
    pair: Pair,
    choose: Choose,
    *,
    table: AnyTable | None,
    fields: frozenset[str],
    storages: Mapping[str, Storage],
) -> Fields:
    files, storage = pair.files, storages[pair.id]
    read_stored = functools.partial(_read_instances, channels=storage.instance_channels)
    read_instances = functools.partial(_read_at_frame_size, read_stored)
    readers: Readers = {
        "occluded1": functools.partial(read_mask_file, role="occlusion"),
        "instances1": read_instances,
        "instances2": read_instances,
    }
    without_flow = replace(pair, files={role: path for role, path in files.items() if role != "flow"})
    arrays, part = read_frames(
        without_flow, choose, fields=readers, bits=storage.bits, upright=is_read_upright(pair)
    )
    if "flow" in files:
        # If a row also lists its flow file as a mask, the mask in that file has that role instead.
        is_validity = files["flow"] not in (files.get("invalid"), files.get("occluded1"))
        use_mask = is_validity or validity_key(files["flow"]) != "mask"
        arrays["flow"], arrays["valid"] = storage.units.read(
            files["flow"], part, use_mask, drop_zeros=storage.zeros == "unknown"
        )
    for role in files.keys() & {"valid", "invalid"}:
        arrays["valid"] &= read_mask_file(files[role], part, role) == (role == "valid")
        arrays["flow"][~arrays["valid"]] = 0
    needed = files_to_read(pair)
    for labels, instances in (("labels1", "instances1"), ("labels2", "instances2")):
        if table is not None and labels in needed:
            ids = _read_at_frame_size(functools.partial(read_source_ids, table=table), files[labels], part)
            arrays |= label_fields(labels, ids, table)
            if instances in needed:
                arrays[instances][np.isin(ids, stuff_of(table))] = 0
    arrays |= placeholders(fields - files.keys(), arrays["valid"].shape)
    return arrays | {"sparse": bool(storage.sparse)}, part


def _read_at_frame_size(read: Callable[..., np.ndarray], path: Path, part: FramePart) -> np.ndarray:
    """Read a window of class or instance ids, which may have another resolution than their frame."""
    try:
        return read(path, part=part)
    except WrongSize as error:
        ids = read(path, part=None)
        if not is_rescaled(ids.shape, part.frame):
            raise WrongSize(path, f"{error.reason}: {RESIZE_THEM}") from error
    notify_once("files: labels of another resolution are resized to their frames, without mixing their ids")
    return part.window.of(resize_labels(ids, part.frame)).copy()


def _read_instances(path: Path, part: FramePart | None, channels: Channels) -> Int32[np.ndarray, "H W"]:
    """Read instance ids from the stated channels, or else from the numbers or colors of a PNG file."""
    if channels:
        return join_channels(path, read_samples(path, part), channels)
    if holds_ids(path):
        return read_ids(path, part).astype(np.int32)
    samples = read_samples(path, part)
    if alpha_holds_ids(samples):
        remedy = "name the channels in the column instance_channels, such as `blue alpha` for BDD100K"
        raise DamagedFile(path, f"holds ids in its alpha channel: {remedy}")
    return join_channels(path, samples, CHANNELS[:3])
