"""The reader of a plugin's dataset decides what its files hold, whatever their roles are called."""

from dataclasses import replace

import numpy as np
import pytest

import semraft
from semraft.data.datasets.pairs import make_dataset, new_listing
from semraft.data.files import packed
from semraft.data.files.pictures import write_image
from semraft.data.subsets import labeled_only, without_stills
from semraft.sample.datasets import is_still
from semraft.training.run_data import fingerprint
from tests.helpers import make_sample
from tests.unit.plugins.made import plugin_of

USUAL = ("image1", "image2", "flow", "labels1")
OWN = [("image1", "next", "forward"), ("image1",), ("image1", "next", "flow"), ("archive",)]


def read_pair(pair):
    return make_sample(np.random.default_rng(int(pair.id)))


def read_still(pair):
    sample = read_pair(pair)
    return replace(sample, image2=sample.image1.copy(), valid=np.zeros_like(sample.valid))


def open_with(root, roles_of_pairs, read=read_pair, **declared):
    """All pairs list the same files, as pairs from one video or archive do."""
    pairs = []
    for number, roles in enumerate(roles_of_pairs):
        files = {role: root / role for role in roles}
        for path in files.values():
            path.write_text("only the reader knows this format")
        pairs.append(semraft.Pair(id=str(number), scene="one", files=files, **declared))
    dataset = semraft.FlowDataset(
        name="mine", split="train", pairs=tuple(pairs), read=read, provides=frozenset({"labels1"})
    )
    return semraft.open_dataset("mine", root, plugins=plugin_of(DATASETS={"mine": lambda *_: dataset}))


@pytest.mark.parametrize("roles", OWN)
def test_a_pack_keeps_both_frames_and_the_flow(roles, tmp_path):
    source = open_with(tmp_path, [roles, roles])
    packed.pack(lambda _: source, tmp_path, tmp_path / "pack", ["train"], images="files")
    pack = packed.index("mine", tmp_path / "pack", "train")
    assert fingerprint(pack) == fingerprint(source)
    for sample, expected in zip(pack, source, strict=True):
        for field in ("image1", "image2", "flow", "valid", "labels1", "labels2"):
            np.testing.assert_array_equal(getattr(sample, field), getattr(expected, field), field)


def test_training_keeps_the_pairs(tmp_path):
    assert len(without_stills(open_with(tmp_path, [USUAL, *OWN]))) == 1 + len(OWN)
    assert len(labeled_only(open_with(tmp_path, [USUAL, ("image1", "image2", "mask")]))) == 2


@pytest.mark.parametrize("roles", [("image1", "labels1"), ("image1", "mask")])
def test_undeclared_still_images_are_recognized(roles, tmp_path):
    dataset = open_with(tmp_path, [roles], read_still)
    assert dataset.stills
    assert is_still(dataset[0])


def test_the_built_in_reader_takes_a_still_image_with_further_files(tmp_path):
    path = tmp_path / "a.png"
    write_image(path, np.zeros((8, 12, 3), np.uint8))
    pair = semraft.Pair(id="a", scene="a", files={"image1": path, "depth": path})
    assert is_still(make_dataset("mine", "train", [pair], new_listing())[0])


def test_a_pair_that_is_declared_as_a_still_image_is_not_packed_in_part(tmp_path):
    source = open_with(tmp_path, [("image1",)], still=True)
    with pytest.raises(ValueError, match="still=False"):
        packed.pack(lambda _: source, tmp_path, tmp_path / "pack", ["train"])
