"""`data describe` gives each file one role, on evidence or as stated, and reports what it cannot decide."""

import csv
import shlex

import numpy as np
import pytest

from semraft.cli import main
from semraft.config import WorldConfig
from semraft.data import open_dataset
from semraft.data.describe.description import as_text, write
from semraft.data.describe.folder import describe
from semraft.data.files.pictures import write_ids, write_palette
from semraft.data.labels.taxonomy import PALETTE
from semraft.system import IS_WINDOWS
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
    save_drive,
    save_indexed,
    save_series,
)


def first_sample(root):
    write(describe(root), root)
    return open_dataset("files", root, "train", WorldConfig())[0]


def columns(description):
    return set(description.rows[0]) - {"image1", "image2", "flow", "scene", "split"}


def run(*words):
    return main.run([str(word) for word in words])


@pytest.mark.parametrize(
    ("pattern", "column"),
    [
        ("flow/{}_occ_mask.png", "occlusion"),
        ("OcclusionMasks/{}.png", "occlusion"),
        ("valid_mask/{}.png", "valid"),
        ("flow/{}_valid.npy", "valid"),
        ("invalid/{}.png", "invalid"),
        *(
            (f"{name}/{{}}.png", None)
            for name in ("mask", "object_masks", "seg_mask", "non_occ", "occupancy", "depth_valid")
        ),
    ],
)
def test_a_mask_gets_the_role_that_its_name_says(pattern, column, tmp_path):
    save_series(save_drive(tmp_path), pattern, lambda k: instances(k) > 0)
    found = describe(tmp_path)
    assert columns(found) == {column} - {None}
    assert any("--valid" in line for line in found.unused) == (column is None)


def test_a_split_named_valid_makes_no_validity_mask(tmp_path):
    save_series(save_drive(tmp_path / "valid"), "masks/{}.png", lambda k: instances(k) > 0)
    assert columns(describe(tmp_path)) == set()


def test_a_speckled_mask_is_not_a_series_of_frames(tmp_path):
    known = np.random.default_rng(0).random((HEIGHT, WIDTH)) < 0.5
    save_series(save_drive(tmp_path), "valid/{}.png", lambda k: known)
    save_series(tmp_path, "other/{}.png", lambda k: known)
    assert describe(tmp_path).guesses[0].found == "4 in frames/#.png"


@pytest.mark.parametrize("inside", [False, True], ids=["beside the flow", "in the flow file"])
def test_a_mask_of_the_pixels_that_leave_the_image_is_occlusion(inside, tmp_path):
    save_drive(tmp_path, flow=not inside)
    for k in range(3):
        if inside:
            np.savez(tmp_path / f"{k}.npz", flow=FLOW, mask=LEAVING)
        else:
            save(tmp_path / f"flow/{k}_mask.npy", LEAVING * np.uint8(100))
    sample = first_sample(tmp_path)
    assert sample.valid.all()
    np.testing.assert_array_equal(sample.occluded1, LEAVING)


@pytest.mark.parametrize("unknown", [0, np.nan])
def test_the_mask_of_sparse_flow_is_not_occlusion(unknown, tmp_path):
    save_drive(tmp_path, flow=False)
    known = np.random.default_rng(0).random((HEIGHT, WIDTH)) < 0.25
    for k in range(3):
        np.savez(tmp_path / f"{k}.npz", flow=np.where(known[..., None], FLOW, unknown), mask=known)
    sample = first_sample(tmp_path)
    np.testing.assert_array_equal(sample.valid, known)
    assert sample.occluded1 is None


def test_occlusion_in_the_flow_files_is_recognized_after_a_stationary_start(tmp_path):
    save_drive(tmp_path, flow=False)
    np.savez(tmp_path / "0.npz", flow=np.zeros_like(FLOW), mask=np.zeros_like(LEAVING))
    np.savez(tmp_path / "1.npz", flow=FLOW, mask=LEAVING)
    (tmp_path / "2.npz").write_bytes(b"corrupt")
    (tmp_path / "frames/0.png").write_bytes((tmp_path / "frames/1.png").read_bytes())
    assert first_sample(tmp_path).valid.all()


def test_panoptic_images_are_labels_and_instances_but_never_frames(tmp_path):
    def panoptic(k):
        tracks = instances(k) * np.uint8(1) + (instances(k) == 2) * (np.indices((HEIGHT, WIDTH))[0] + 60 * k)
        tracks[instances(k) == 3] = 1  # The person has the same number as a car.
        return np.dstack([labels(k, IDS["train-ids"]), 0 * tracks, tracks]).astype(np.uint8)

    save_series(save_drive(tmp_path, flow=False), "maps/{}.png", panoptic)
    sample = first_sample(tmp_path)
    np.testing.assert_array_equal(sample.image1, frame(0))
    np.testing.assert_array_equal(sample.labels1, labels(0, COMMON))
    np.testing.assert_array_equal(sample.instances1 > 0, instances(0) > 0)
    assert not set(sample.instances1[instances(0) == 1]) & set(sample.instances1[instances(0) == 3])


def test_bitmasks_with_ids_in_blue_and_alpha(tmp_path):
    def bitmask(k):
        return np.dstack(
            [np.uint8([0, 3, 3, 1])[instances(k)], 0 * instances(k), 0 * instances(k), instances(k)]
        )

    save_series(save_drive(tmp_path), "bitmasks/{}.png", bitmask)
    np.testing.assert_array_equal(first_sample(tmp_path).instances1, instances(0))


def test_classes_and_objects_of_an_annotation_tool(tmp_path):
    save_series(
        save_drive(tmp_path),
        "SegmentationClass/{}.png",
        lambda k: labels(k, [(30 * n, 200, 90) for n in range(7)]),
    )
    save_series(
        tmp_path,
        "SegmentationObject/{}.png",
        lambda k: np.uint8([(0, 0, 0), (128, 0, 0), (0, 128, 0), (128, 128, 0)])[instances(k)],
    )
    save_series(tmp_path, "labels_preview/{}.jpg", lambda k: frame(k) // 2 + labels(k, COLORS) // 2)
    found = describe(tmp_path)
    assert len(found.rows) == 2
    assert (found.rows[0]["labels1"], found.rows[0]["instances1"]) == (
        "SegmentationClass/0.png",
        "SegmentationObject/0.png",
    )
    assert len(found.classes.unsure) == 7


def test_palettes_that_differ_are_read_by_color(tmp_path):
    for k in range(4):
        save_indexed(tmp_path / f"labels/{k}.png", labels(k, COLORS), seed=k)
    np.testing.assert_array_equal(first_sample(save_drive(tmp_path)).labels2, labels(1, COMMON))


def test_two_candidates_for_the_labels_are_marked(tmp_path):
    for name in ("one", "other"):
        save_series(save_drive(tmp_path), name + "/{}.png", lambda k: labels(k, IDS["train-ids"]))
    (guess,) = [guess for guess in describe(tmp_path).guesses if guess.about == "labels"]
    assert guess.sure == "guess"
    assert "--labels" in guess.why


@pytest.mark.extended
@pytest.mark.parametrize("out", [".", "frames", "made/by/semraft"])
@pytest.mark.parametrize("objects", [True, False])
def test_the_output_of_semraft_label_is_recognized(out, objects, tmp_path):
    """A detector labels only the objects, and some frames have none."""
    for drive, name in enumerate(("seg_1", "images")):
        save_series(tmp_path / "frames" / name, "{}.png", lambda k, drive=drive: frame(k, drive))
        for kind in ("classes", "instances"):
            (tmp_path / out / kind / name).mkdir(parents=True)
        for k in range(4):
            ids = instances(k) * objects
            write_palette(
                tmp_path / out / f"classes/{name}/{k}.png", np.uint8([255, 10, 10, 8])[ids], PALETTE
            )
            write_ids(tmp_path / out / f"instances/{name}/{k}.png", ids.astype(np.uint16))
    found = describe(tmp_path)
    assert [guess.sure for guess in found.guesses if guess.about in ("labels", "instances")] == [
        "sure",
        "sure",
    ]
    assert (len(found.rows), found.unused, found.classes.unsure) == (6, [], ())
    for row in found.rows:
        name = row["image2"].removeprefix("frames/")
        assert row["labels2"].endswith(f"classes/{name}")
        assert row["instances2"].endswith(f"instances/{name}")


@pytest.mark.parametrize(
    ("name", "stored", "encoding"),
    [
        ("{}.png", np.dstack([128 * FLOW + 32768, np.ones_like(LEAVING)]).astype(np.uint16), "dsec"),
        ("{}.png", np.dstack([64 * FLOW + 32768, np.ones_like(LEAVING)]).astype(np.uint16), "kitti"),
        ("{}.npy", FLOW * (2 / WIDTH, -2 / HEIGHT), "carla"),
        ("{}.npy", FLOW[..., ::-1] / WIDTH, "shift"),
        ("{}.npy", FLOW.transpose(2, 0, 1)[None], None),
    ],
)
def test_the_encoding_of_flow_is_found_from_the_frames(name, stored, encoding, tmp_path):
    save_series(save_drive(tmp_path, flow=False), f"flow/{name}", lambda k: stored, 3)
    assert describe(tmp_path).rows[0].get("encoding") == encoding
    np.testing.assert_allclose(first_sample(tmp_path).flow, FLOW, rtol=1e-6)


@pytest.mark.parametrize("largest", [65535, 4095])
def test_frames_of_16_bits(largest, tmp_path):
    save_series(tmp_path, "frames/{}.png", lambda k: np.rint(frame(k) / 255 * largest).astype(np.uint16))
    np.testing.assert_array_equal(first_sample(tmp_path).image1, frame(0))


def test_options_state_what_cannot_be_guessed(tmp_path):
    save_series(tmp_path, "depth_camera/{}.png", frame)
    save_series(tmp_path, "a/{}.flo", lambda k: FLOW * (10, -10), 3)
    save_series(tmp_path, "b/{}_x.png", lambda k: ~LEAVING)
    save_series(
        tmp_path,
        "c/{}.png",
        lambda k: np.dstack([frame(k)[..., 0], labels(k, [0] * 5 + [13, 11]), instances(k)]),
    )
    save_series(tmp_path, "occlusion/{}.png", lambda k: LEAVING)
    options = (
        "--frames depth_camera --valid *_x.png --labels c/#.png --label-channel green --label-table bdd100k"
    )
    options += " --instance-channels blue --flow-scale 0.1 -0.1 --ignore occlusion"
    assert run("data", "describe", tmp_path, *options.split(), "--instances", tmp_path / "c") == 0
    sample = open_dataset("files", tmp_path, "train", WorldConfig())[0]
    np.testing.assert_allclose(sample.flow, FLOW * ~LEAVING[..., None], rtol=1e-6)
    np.testing.assert_array_equal(sample.labels1, labels(0, [0] * 5 + [10, 8]))
    np.testing.assert_array_equal(sample.instances1, instances(0))
    assert sample.occluded1 is None


@pytest.mark.parametrize(
    "options",
    [
        "--labels nowhere",
        "--valid flow",
        "--flow frames",
        "--frames frames --labels frames",
        "--encoding dsec",
        "--label-table synthia",
        "--flow-scale 0 1",
    ],
)
def test_an_option_that_does_not_fit_is_named_and_nothing_is_written(options, tmp_path, capsys):
    assert run("data", "describe", save_drive(tmp_path), *options.split()) == 2
    assert options.split()[0] in capsys.readouterr().err
    assert not (tmp_path / "pairs.csv").exists()


def test_names_that_look_like_formulas_stay_text(tmp_path):
    names = ["=1+1", "+a", "-b", "@SUM(x)", "'=c", " d", "#e;"]
    names += [] if IS_WINDOWS else ["f\ng", '#h "i";']  # Windows forbids these names.
    for drive, name in enumerate(names):
        save_series(tmp_path, name + "_{}.png", lambda k, drive=drive: frame(k, drive), 2)
    write(describe(tmp_path), tmp_path)
    with (tmp_path / "pairs.csv").open(encoding="utf-8", newline="") as file:
        assert [cell for row in csv.reader(file) for cell in row if cell[0] in "=+-@"] == []
    pairs = [
        pair
        for split in ("train", "val")
        for pair in open_dataset("files", tmp_path, split, WorldConfig()).pairs
    ]
    assert {(pair.id, pair.scene) for pair in pairs} == {(f"{name}_0", f"files/{name}_0") for name in names}


@pytest.mark.extended
@pytest.mark.parametrize(
    ("count", "recipe"), [(2, "files-frames"), pytest.param(4, "files-unsupervised", marks=pytest.mark.slow)]
)
def test_the_proposed_commands_run_without_ground_truth(count, recipe, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    root = tmp_path / "my frames; $HOME"
    save_series(root, "frames/{}.png", lambda k: frame(k)[: 28 * count], count)
    if recipe == "files-unsupervised":
        save_series(root, "labels/{}.png", lambda k: labels(k, IDS["train-ids"]), count)
    write(found := describe(root), root)
    check, *_, train = (
        shlex.split(line)[1:] for line in as_text(found, root).split("next: ")[1].splitlines()
    )
    assert run(*check) == 0
    assert train[:2] == ["train", recipe]
    quick = "--optim.steps 1 --optim.batch 1 --num-updates 1 --validation-updates 1 --data.workers 0"
    assert run(*train, *quick.split()) == 0
