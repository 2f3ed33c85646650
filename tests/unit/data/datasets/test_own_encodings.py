"""The encodings that `pairs.csv` and `classes.csv` can state."""

import numpy as np
import pytest

from semraft.config import WorldConfig
from semraft.data import open_dataset
from semraft.data.files import packed
from semraft.sample import DamagedFile, Window
from semraft.storage.spreadsheet import format_csv
from tests.unit.data.streets import (
    COLORS,
    COMMON,
    FLOW,
    HEIGHT,
    IDS,
    LEAVING,
    WIDTH,
    frame,
    instances,
    labels,
    save,
    save_indexed,
)


def dataset_of(root, label_table=None, **cells):
    for number in (0, 1):
        if not (root / f"{number}.png").exists():
            save(root / f"{number}.png", frame(number))
    cells = {"image1": "0.png", "image2": "1.png"} | cells
    (root / "pairs.csv").write_text(format_csv([cells.keys(), cells.values()]))
    return open_dataset("files", root, "train", WorldConfig(), label_table=label_table)


@pytest.mark.parametrize(
    ("name", "stored", "cells"),
    [
        (
            "f.png",
            np.dstack([128 * FLOW + 32768, np.ones_like(LEAVING)]).astype(np.uint16),
            {"encoding": "dsec"},
        ),
        ("f.npy", FLOW * (2 / WIDTH, -2 / HEIGHT), {"encoding": "carla"}),
        ("f.npy", FLOW[..., ::-1] / WIDTH, {"encoding": "shift"}),
        ("f.npy", FLOW / (WIDTH, HEIGHT), {"encoding": "relative"}),
        ("f.flo", FLOW * (2, -0.25), {"scale_u": "0,5", "scale_v": -4}),
        ("f.npy", FLOW.transpose(2, 0, 1)[None], {}),
        ("f.npy", FLOW[None].astype(np.float16), {}),
    ],
)
def test_flow_is_converted_to_pixels(name, stored, cells, tmp_path):
    save(tmp_path / name, stored)
    dataset = dataset_of(tmp_path, flow=name, **cells)
    np.testing.assert_allclose(dataset[0].flow, FLOW, rtol=1e-6)
    crop, _ = dataset.read_part(dataset.pairs[0], lambda size: Window(3, 5, 8, 16))
    np.testing.assert_allclose(crop.flow, FLOW[:8, :16], rtol=1e-6)
    assert (dataset.reading == "(None, {})") == (not cells)


def test_masks_as_arrays_and_inside_the_flow_file(tmp_path):
    save(tmp_path / "f.flo", FLOW)
    save(tmp_path / "m.npy", LEAVING[None, None] * 100.0)
    np.savez(tmp_path / "known.npz", flow=FLOW, mask=~LEAVING)
    np.savez(tmp_path / "hidden.npz", flow=FLOW, mask=LEAVING)
    for cells in (
        {"flow": "f.flo", "invalid": "m.npy"},
        {"flow": "known.npz"},
        {"flow": "hidden.npz", "invalid": "hidden.npz"},
    ):
        np.testing.assert_array_equal(dataset_of(tmp_path, **cells)[0].valid, ~LEAVING)
    sample = dataset_of(tmp_path, flow="hidden.npz", occlusion="hidden.npz")[0]
    assert sample.valid.all()
    np.testing.assert_array_equal(sample.occluded1, LEAVING)


@pytest.mark.parametrize(
    ("column", "array", "cause"),
    [
        ("flow", np.stack([FLOW, FLOW]), r"\(H, W, 2\)"),
        ("valid", LEAVING * 0.3, "threshold"),
        ("valid", FLOW, r"\(H, W\)"),
    ],
)
def test_other_arrays_are_rejected_with_the_cause(column, array, cause, tmp_path):
    save(tmp_path / "a.npy", array)
    with pytest.raises(DamagedFile, match=rf"a\.npy.*{cause}"):
        dataset_of(tmp_path, **{column: "a.npy"})[0]


def test_instances_in_several_channels(tmp_path):
    ids = 130 * instances(0).astype(np.int32)
    save(tmp_path / "i.png", np.dstack([3 * (ids > 0), 0 * ids, ids >> 8, ids & 255]).astype(np.uint8))
    np.testing.assert_array_equal(
        dataset_of(tmp_path, instances1="i.png", instance_channels="B+A")[0].instances1, ids
    )
    with pytest.raises(DamagedFile, match=r"i\.png.*instance_channels"):
        dataset_of(tmp_path, instances1="i.png")[0]


def test_a_table_with_ids_and_colors_reads_either_kind_of_file(tmp_path):
    names = ["sky", "building", "vegetation", "sidewalk", "road", "car", "person"]
    rows = [[k, *color, name, name] for k, (color, name) in enumerate(zip(COLORS, names, strict=True))]
    (tmp_path / "classes.csv").write_text(format_csv([["id", "R", "G", "B", "name", "common"], *rows]))
    for stored in (range(7), COLORS):
        save(tmp_path / "l.png", labels(0, stored))
        np.testing.assert_array_equal(dataset_of(tmp_path, labels1="l.png")[0].labels1, labels(0, COMMON))


def test_a_named_table_reads_the_red_channel_and_palette_colors(tmp_path):
    tags = labels(0, IDS["carla-0.9.14"])
    save(tmp_path / "red.png", np.dstack([tags, 0 * tags, 0 * tags]))
    save_indexed(tmp_path / "indexed.png", labels(0, COLORS), seed=0)
    for name in ("red.png", "indexed.png"):
        np.testing.assert_array_equal(
            dataset_of(tmp_path, "carla-0.9.14", labels1=name)[0].labels1, labels(0, COMMON)
        )


@pytest.mark.parametrize(("bits", "factor"), [(16, 257), (12, 4095 / 255)])
def test_frames_of_16_bits_are_scaled_and_packed(bits, factor, tmp_path):
    root = tmp_path / "own"
    for number in (0, 1):
        save(root / f"{number}.png", np.rint(frame(number) * float(factor)).astype(np.uint16))
    for cells in ({}, {"bits": 10}):
        with pytest.raises(DamagedFile, match=r"0\.png.*bits"):
            dataset_of(root, **cells)[0]
    dataset = dataset_of(root, bits=bits)
    packed.pack(lambda split: dataset, root, tmp_path / "pack", ["train"], images="files")
    for source in (dataset, open_dataset("files", tmp_path / "pack", "train", WorldConfig())):
        np.testing.assert_array_equal(source[0].image2, frame(1))
