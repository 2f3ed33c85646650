"""A plugin may transform the fields of a built-in dataset's samples without knowing their class ids."""

from contextlib import nullcontext
from dataclasses import replace

import cv2
import numpy as np
import pytest

import semraft
from tests.unit.data.yard import open_yard
from tests.unit.plugins.made import plugin_of

KNOWN = ("image1", "image2", "flow", "valid", "labels1")


@pytest.mark.parametrize(
    ("part", "fields", "keeps_classes"),
    [
        (np.s_[:64, :64], KNOWN, False),
        (np.s_[::-1], KNOWN, False),
        (np.s_[:], KNOWN, True),
        (np.s_[:64, :64], (*KNOWN, "class_ids1"), True),
    ],
    ids=["crop", "flip", "nothing", "crop of all fields"],
)
def test_class_ids_that_were_left_behind_are_dropped_with_their_list(tmp_path, part, fields, keeps_classes):
    sky_above_road = np.zeros((80, 96), np.uint8)
    sky_above_road[40:] = 3
    for folder, image in (("train", np.dstack([sky_above_road] * 3)), ("trainannot", sky_above_road)):
        (tmp_path / folder).mkdir()
        cv2.imwrite(str(tmp_path / folder / "train_000000.png"), image)
    inner = semraft.open_dataset("camvid", tmp_path)

    def read(pair):
        sample = inner.read(pair)
        return replace(sample, **{name: getattr(sample, name)[part] for name in fields})

    plugin = plugin_of(DATASETS={"mine": lambda root, split: replace(inner, read=read, read_window=None)})
    with nullcontext() if keeps_classes else pytest.warns(semraft.SemraftWarning, match="class_ids1"):
        dataset = semraft.open_dataset("mine", tmp_path, plugins=[plugin])
        sample = dataset[0]
    assert dataset.classes == (inner.classes if keeps_classes else ())
    assert (sample.class_ids1 is not None) == keeps_classes
    np.testing.assert_array_equal(sample.labels1, inner[0].labels1[part])


def test_class_ids_are_kept_if_a_whole_class_gets_another_label(tmp_path):
    inner = open_yard(tmp_path)

    def read(pair):
        sample = inner.read(pair)
        return replace(sample, labels1=np.where(sample.labels1 == 7, np.uint8(0), sample.labels1))

    plugin = plugin_of(DATASETS={"mine": lambda root, split: replace(inner, read=read, read_window=None)})
    assert semraft.open_dataset("mine", tmp_path, plugins=[plugin]).classes == inner.classes
