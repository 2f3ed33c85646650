"""Label images of unknown origin are read correctly, or their table is reported as unknown."""

import numpy as np
import pytest

from semraft.data.files.pictures import write_palette
from semraft.data.labels.label_images import identify_classes
from semraft.data.labels.label_tables import IdCounts, count_by_thirds, recognize_table
from semraft.data.labels.taxonomy import (
    CITYSCAPES_TRAIN_CLASSES,
    LABEL_TABLES,
    PALETTE,
    common_ids,
    read_labels,
)
from tests.helpers import REAL_DATA, needs_real_data
from tests.unit.data.streets import COLORS, COMMON, IDS, instances, labels, save, save_indexed

STORAGES = {
    "gray": lambda ids: ids,
    "16 bits": lambda ids: ids.astype(np.uint16),
    "gray as RGB": lambda ids: np.dstack([ids, ids, ids]),
    "red, opaque": lambda ids: np.dstack([ids, 0 * ids, 0 * ids, 0 * ids + 255]),
    "blue": lambda ids: np.dstack([0 * ids, 0 * ids, ids]),
    "red beside instances": lambda ids: np.dstack([ids, 0 * ids, instances(0)]),
    "red of 16 bits": lambda ids: (
        np.dstack([ids, instances(0), 0 * ids]).astype(np.uint16) * np.uint16([1, 300, 1])
    ),
}


def read_label_image(path, table=None):
    guess = identify_classes([path], table=table)
    assert guess.sure != "guess"
    return read_labels(path, guess.table)


@pytest.mark.parametrize("storage", STORAGES)
def test_public_ids_are_recognized_in_every_storage(storage, tmp_path):
    for table, ids in IDS.items():
        path = save(tmp_path / "a.png", STORAGES[storage](labels(0, ids)))
        np.testing.assert_array_equal(read_label_image(path), labels(0, COMMON), table)
        np.testing.assert_array_equal(read_label_image(path, table), labels(0, COMMON), table)


@pytest.mark.parametrize(
    "ids",
    [
        (0, 0, 0, 0, 0, 1, 2),  # Objects on a background.
        (1, 2, 6, 4, 3, 5, 7),  # SYNTHIA's ids, except for the objects.
        (0, 1, 5, 4, 3, 8, 9),  # CamVid.
        (0, 0, 0, 0, 7, 0, 0),  # Only the road, with its labelId.
        (255, 255, 255, 255, 0, 13, 255),  # Only two classes of labelTrainIds.
    ],
)
def test_custom_ids_are_listed_and_not_guessed(ids, tmp_path):
    path = save(tmp_path / "a.png", labels(0, ids))
    guess = identify_classes([path])
    assert (guess.sure, set(guess.unsure)) == ("guess", set(ids) - {255})


@pytest.mark.slow
def test_random_tables_are_almost_never_misread():
    """Seven random ids below 20 can match a public table by chance, so the bound is not zero."""
    rng, misread = np.random.default_rng(0), 0
    by_class = count_by_thirds(labels(0, range(7)), 7)
    for _ in range(1000):
        ids, counts = rng.permutation(rng.integers(7, 21))[:7], np.zeros((3, 256), np.int64)
        counts[:, ids] = by_class
        table = recognize_table(IdCounts(*counts))
        misread += table is not None and tuple(common_ids(LABEL_TABLES[table])[ids]) != COMMON
    assert misread <= 3


@pytest.mark.parametrize("seeds", [(0, 1, 2), (0, 0, 0)], ids=["palettes differ", "one palette"])
def test_palette_images_are_read_by_their_colors(seeds, tmp_path):
    paths = [save_indexed(tmp_path / f"{k}.png", labels(k, COLORS), seed) for k, seed in enumerate(seeds)]
    table = identify_classes(paths).table
    for number, path in enumerate(paths):
        np.testing.assert_array_equal(read_labels(path, table), labels(number, COMMON))
        np.testing.assert_array_equal(read_label_image(path, "train-ids"), labels(number, COMMON))


def test_a_palette_for_display_does_not_decide(tmp_path):
    palette = np.array([entry.color for entry in CITYSCAPES_TRAIN_CLASSES] * 2, np.uint8)
    write_palette(tmp_path / "public.png", labels(0, IDS["label-ids"]), palette)
    np.testing.assert_array_equal(read_label_image(tmp_path / "public.png"), labels(0, COMMON))
    write_palette(tmp_path / "custom.png", labels(0, (0, 0, 0, 0, 0, 1, 2)), palette)
    assert identify_classes([tmp_path / "custom.png"]).sure == "guess"


def test_one_public_color_is_no_evidence_but_a_stated_table_reads_it(tmp_path):
    path = save(tmp_path / "a.png", labels(0, [(0, 0, 0)] * 5 + [(0, 0, 142), (255, 0, 0)]))
    assert identify_classes([path]).sure == "guess"
    np.testing.assert_array_equal(read_label_image(path, "label-ids"), labels(0, [255] * 5 + [10, 8]))


def test_the_palette_of_semraft_is_enough(tmp_path):
    ids = labels(0, [255] * 5 + [10, 255])
    write_palette(tmp_path / "a.png", ids, PALETTE)
    np.testing.assert_array_equal(read_label_image(tmp_path / "a.png"), ids)


@needs_real_data
def test_real_kitti_labels_are_recognized():
    paths = sorted((REAL_DATA / "kitti2015_pairs/training/semantic").iterdir())
    assert identify_classes(paths).classes == LABEL_TABLES["label-ids"]
    for path in paths:
        np.testing.assert_array_equal(read_label_image(path), read_labels(path, "label-ids"))
