"""A pack opens under the name of its dataset, and gives the samples that its source has at the end."""

import os
import pickle
from dataclasses import replace
from functools import partial
from itertools import islice

import numpy as np
import pytest
import torch

import semraft
from semraft.data import DATASETS, MADE
from semraft.data.files import packed
from semraft.data.files.pictures import write_ids, write_image
from semraft.evaluation.flow_files import flow_files
from semraft.inference.samples import open_sample_objects
from semraft.sample import DamagedFile, Origin
from tests.unit.data import fake_trees as trees
from tests.unit.data.datasets.raw_drive import write_car_boxes, write_drive
from tests.unit.data.fake_trees import write_tree
from tests.unit.data.files.packs import assert_same, index, make_pack


def write_own(root, folder="."):
    """Write two pairs that have one frame with different instances, and one flow with different scales."""
    (root / folder).mkdir(parents=True, exist_ok=True)
    for number in range(3):
        write_image(root / folder / f"{number}.png", trees.color_image(number))
        write_ids(root / f"ids{number}.png", trees.two_classes(0, number, 9)[..., 0])
    semraft.write_flow(root / "0.flo", trees.flow_field())
    rows = [f"{folder}/{k}.png,{folder}/{k + 1}.png,0.flo,{k + 1},ids{k}.png,ids2.png" for k in (0, 1)]
    (root / "pairs.csv").write_text(
        "\n".join(["image1,image2,flow,scale_u,instances1,instances2", *rows]), "utf-8"
    )
    return root


def write_dataset(name, root):
    root.mkdir()
    if name.startswith("files"):
        write_own(root, "../frames" if name == "files-outside" else ".")
    elif name.startswith("kitti-raw"):
        write_car_boxes(write_drive(root), lambda time: 8 + time)
    elif name == "kitti-2012":
        trees.write_kitti(root / "training", [3], "colored_0")
    elif name == "camvid":
        for folder in ("train", "trainannot"):
            (root / folder).mkdir()
            write_ids(root / folder / "a_1.png", trees.two_classes(0, 3, 8)[..., 0])
    else:
        write_tree(name.removesuffix("-final").removesuffix("-clean"), root)
    return root


def assert_same_samples(copy, source):
    assert (copy.name, copy.provides, copy.classes) == (source.name, source.provides, source.classes)
    assert len(copy) == len(source) > 0
    for one, other in zip(copy, source, strict=True):
        assert_same(one, other)


NAMES = [name for name in (*DATASETS, "files-night", "files-outside") if name not in MADE]


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=[pytest.mark.extended] * ("raw" in name)) for name in NAMES]
)
def test_the_pack_of_every_dataset_gives_its_samples(name, tmp_path):
    root = write_dataset(name, tmp_path / "source")
    make_pack(name, root, tmp_path / "pack")
    assert_same_samples(index(name, tmp_path / "pack"), index(name, root))


def interrupt(results, total):
    yield from islice(results, 1)
    raise InterruptedError


def inverted(read, pair):
    return replace(read(pair), image1=255 - read(pair).image1)


@pytest.mark.parametrize("change", ["file", "reader"])
def test_a_continued_pack_equals_a_fresh_one_after_a_change(change, tmp_path):
    root = write_own(tmp_path / "source")
    with pytest.raises(InterruptedError):
        make_pack("files", root, tmp_path / "pack", images="files", progress=interrupt)
    source = index("files", root)
    if change == "file":
        semraft.write_flow(root / "0.flo", trees.flow_field(3))
        os.utime(root / "0.flo", (1e9, 1e9))
    else:
        source = replace(source, read=partial(inverted, source.read))
    listed = []
    for out in (tmp_path / "pack", tmp_path / "fresh"):
        packed.pack(lambda split: source, root, out, ["train"], images="files")
        assert_same_samples(index("files", out), source)
        listed.append({path.relative_to(out) for path in out.rglob("*")})
    assert listed[0] == listed[1]


def test_a_corrected_request_works(tmp_path):
    root = write_own(tmp_path / "source")
    with pytest.raises(ValueError, match="workers"):
        make_pack("files", root, tmp_path / "pack", workers=0)
    assert not (tmp_path / "pack").exists()
    trees.cut_off(root / "2.png")
    with pytest.raises(DamagedFile):
        make_pack("files", root, tmp_path / "pack")
    assert make_pack("files", write_own(root), tmp_path / "pack") == {"train": 2}


def test_the_manifest_of_another_tool_makes_no_pack(tmp_path):
    (write_own(tmp_path) / "manifest.json").write_text('{"name": "my drives"}', "utf-8")
    assert len(index("files", tmp_path)) == 2


def test_flow_files_are_matched_to_the_frames_of_a_pack(tmp_path):
    root = write_dataset("kitti", tmp_path / "source")
    packed.pack(partial(index, "kitti", root), root, tmp_path / "pack", ["val"])
    dataset = index("kitti", tmp_path / "pack", "val")
    (flow,) = flow_files(root / "training/flow_occ", dataset, [0])(dataset[0])
    np.testing.assert_array_equal(flow[1:], trees.flow_field()[1:])
    objects = open_sample_objects(
        str(root / "training/obj_map"), dataset, torch.device("cpu"), semraft.ObjectOptions()
    )
    assert objects[0](dataset[0]).count == 1


def test_an_origin_keeps_its_checksums():
    origin = pickle.loads(pickle.dumps(Origin({"flow": 3}, "ab", {"flow": "cd"})))
    sizes, digest = origin
    assert (sizes, digest) == origin == ({"flow": 3}, "ab")
    assert origin.checksums == origin._replace(sizes={}).checksums == {"flow": "cd"}


@pytest.mark.parametrize(
    ("items", "checksums"), [(b"}Vab\n", None), (b"}Vab\n}", {})], ids=["0.8.0", "0.9.0"]
)
def test_a_pickled_origin_is_restored(items, checksums):
    origin = pickle.loads(b"\x80\x02csemraft.sample.datasets\nOrigin\n(" + items + b"t\x81.")
    assert (tuple(origin), origin.checksums) == (({}, "ab"), checksums)
