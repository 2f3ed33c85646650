"""The checks cover all classes and all folders of the user's files."""

import cv2
import pytest

import semraft
from semraft.data.checks.check import check_dataset
from semraft.data.checks.overlap import split_overlaps
from tests.unit.data.yard import UNMAPPED, ids_at, open_yard


def test_exchanged_labels_are_found_without_common_classes(tmp_path):
    dataset = open_yard(tmp_path, UNMAPPED)
    assert check_dataset(dataset).sound
    for time in (0, 1):
        cv2.imwrite(str(tmp_path / f"labels{time}.png"), ids_at(1 - time))
    assert "exchanged" in " ".join(check_dataset(dataset).contradictions)


def test_repeated_ground_truth_is_found_in_a_second_folder(tmp_path):
    open_yard(tmp_path)
    train, val = (semraft.open_dataset("files-night", tmp_path, split) for split in ("train", "val"))
    assert "identical" in " ".join(split_overlaps([train], val, [0]))


@pytest.mark.parametrize(
    ("roots", "folder", "scene", "is_shared"),
    [
        (("day", "night"), "frames", "", False),
        (("day", "night"), ".", "", False),
        (("day", "night"), "frames", "bridge", True),
        (("day", "day"), "frames", "", True),
    ],
)
def test_a_default_scene_is_shared_only_by_one_folder(roots, folder, scene, is_shared, tmp_path):
    datasets = []
    for number, root in enumerate(tmp_path / name for name in roots):
        (root / folder).mkdir(parents=True, exist_ok=True)
        frames = [f"{folder}/{number}_{time}.png" for time in (0, 1)]
        for frame in frames:
            cv2.imwrite(str(root / frame), ids_at(0))
        (root / "pairs.csv").write_text(f"image1,image2,scene\n{','.join(frames)},{scene}", "utf-8")
        datasets.append(semraft.open_dataset(f"files-{number}", root))
    assert bool(split_overlaps(datasets[:1], datasets[1], [0])) == is_shared
