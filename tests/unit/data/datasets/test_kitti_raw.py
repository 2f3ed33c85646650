"""KITTI raw and `lidar_flow`, on a rendered drive whose flow is known exactly."""

from itertools import product

import numpy as np
import pytest

import semraft
from semraft.cli.main import run
from semraft.data.datasets.kitti_raw import RawDrive, Track
from semraft.data.files.pictures import write_ids
from semraft.sample import DamagedFile, Window
from tests.helpers import REAL_DATA, needs_real_data
from tests.unit.data.datasets.raw_drive import (
    IMU_TO_LIDAR,
    LIDAR_TO_CAMERA,
    LIDAR_TO_CAMERA0,
    NAME,
    RECTIFY,
    SIZE,
    K,
    apply,
    camera_pose,
    image,
    imu_pose,
    look,
    matrix,
    write_car_boxes,
    write_drive,
)


def true_flow(time):
    seen = apply(np.linalg.inv(camera_pose(time + 1)), look(time)[0]) @ K.T
    return seen[..., :2] / seen[..., 2:] - np.dstack(np.meshgrid(np.arange(SIZE[1]), np.arange(SIZE[0])))


def test_points_and_poses_give_the_exact_flow_without_hidden_points():
    points = apply(np.linalg.inv(camera_pose(1)), look(1)[0])[::4, ::4].reshape(-1, 3)
    points = np.vstack([2 * points, points, -points, [[np.nan, 0, 5]]])
    hidden = 2 * apply(np.linalg.inv(camera_pose(1)), look(1)[0])[41, 41]
    arguments = image(1), image(2), np.vstack([points, hidden]), K, camera_pose(1), camera_pose(2)
    flow, valid, _ = semraft.lidar_flow(*arguments, refine=False)
    assert valid[::4, ::4].all()
    assert valid.sum() == valid[::4, ::4].size
    np.testing.assert_allclose(flow[valid], true_flow(1)[valid], atol=1e-4)


def test_tracked_points_correct_a_wrong_pose():
    points = apply(np.linalg.inv(camera_pose(1)), look(1)[0])[::3, ::3].reshape(-1, 3)
    wrong = camera_pose(2) @ matrix((0.004, -0.005, 0), (0, 0, 0.1))
    errors = []
    for refine in (False, True):
        flow, valid, _ = semraft.lidar_flow(
            image(1), image(2), points, K, camera_pose(1), wrong, refine=refine
        )
        errors.append(np.linalg.norm(flow - true_flow(1), axis=2)[valid].mean())
    assert errors[0] > 1.5
    assert errors[1] < 0.1
    with pytest.warns(semraft.SemraftWarning, match="without refinement"):
        semraft.lidar_flow(image(1) * 0, image(2) * 0, points, K, camera_pose(1), wrong)


@pytest.mark.parametrize(
    ("name", "value"), [("points", np.ones((5, 4))), ("intrinsics", np.eye(4)), ("pose2", camera_pose(1).T)]
)
def test_wrong_arrays_are_named(name, value):
    arguments = {"points": np.ones((5, 3)), "intrinsics": K, "pose1": np.eye(4), "pose2": np.eye(4)}
    with pytest.raises(ValueError, match=name):
        semraft.lidar_flow(image(0), image(1), **arguments | {name: value})


def test_a_drive_gives_its_poses_untwisted_scans_and_flow(tmp_path):
    folder = write_drive(tmp_path)
    drive = RawDrive(folder)
    step = np.linalg.solve(drive.poses[2], drive.poses[1])
    np.testing.assert_allclose(step, np.linalg.solve(camera_pose(2), camera_pose(1)), atol=1e-5)
    assert np.abs(apply(camera_pose(1), drive.scan(1))[:, 0] - 20).max() < 0.005  # 0.1 m if left twisted.
    for root in (tmp_path, folder.parent, folder):
        dataset = semraft.open_dataset("kitti-raw", root)
        assert [pair.id for pair in dataset.pairs] == [f"{NAME}/{n:010d}" for n in range(3)]
    sample = dataset[1]
    assert sample.sparse
    assert sample.valid.sum() > 5000
    assert sample.labels1 is None
    assert np.linalg.norm(sample.flow - true_flow(1), axis=2)[sample.valid].mean() < 0.1


@pytest.mark.extended
def test_the_flow_passes_the_alignment_test(tmp_path):
    assert run(["data", "check", str(write_drive(tmp_path)), "--dataset", "kitti-raw"]) == 0


@pytest.mark.parametrize("speed", [0.0, 1.0])
def test_other_scans_reveal_a_moving_car_and_keep_a_parked_one(tmp_path, speed):
    write_drive(tmp_path, lambda time: 10 + speed * time)
    valid, on_car = semraft.open_dataset("kitti-raw", tmp_path)[1].valid, look(1, 10 + speed)[1]
    assert valid[~on_car].mean() > 0.1
    assert valid[on_car].sum() == 0 if speed else valid[on_car].mean() > 0.1


@pytest.mark.parametrize("speed", [0.0, 0.4])
@pytest.mark.parametrize("file", ["tracklet_labels.xml", "tracking_label_02_0000.txt"])
def test_boxes_remove_only_moving_objects(tmp_path, file, speed):
    folder, lines = write_drive(tmp_path), []
    for time in range(4):
        x, y, z = place = apply(
            IMU_TO_LIDAR @ np.linalg.inv(imu_pose(time)), np.array([12 + speed * time, 3, 0])
        )
        if file.endswith("xml"):
            lines.append(f"<item><tx>{x}</tx><ty>{y}</ty><tz>{z}</tz><rz>0.5</rz></item>")
        else:
            x, y, z = apply(RECTIFY @ LIDAR_TO_CAMERA0, place)
            lines.append(f"{time} 0 Car 0 0 0 0 0 9 9 1.5 1.6 4 {x} {y} {z} {-np.pi / 2 - 0.5}\n")
    head = "<objectType>Car</objectType><h>1.5</h><w>1.6</w><l>4</l><first_frame>0</first_frame>"
    xml = f"<boost><tracklets><item>{head}<poses>{''.join(lines)}</poses></item></tracklets></boost>"
    (folder / file).write_text(xml if file.endswith("xml") else "".join(lines))
    bottom = apply(IMU_TO_LIDAR @ np.linalg.inv(imu_pose(0)), np.array([12, 3, 0]))
    corner = apply(LIDAR_TO_CAMERA @ matrix((0, 0, 0.5), bottom), np.array([2, 0.8, 1.5]))
    # The boxes of the two files turn about slightly different axes.
    assert np.linalg.norm(RawDrive(folder).tracks[0].corners[0] - corner, axis=1).min() < 0.07
    x, y, z = K @ apply(np.linalg.inv(camera_pose(1)), np.array([12 + speed, 3, 0.75]))
    around = semraft.open_dataset("kitti-raw", tmp_path)[1].valid[int(y / z) - 8 :, int(x / z) - 8 :][
        :16, :16
    ]
    assert around.any() == (speed == 0)


@pytest.mark.parametrize("kind", ["Car", "Pedestrian", "Person_sitting", "Cyclist"])
def test_only_a_vehicle_that_keeps_its_place_counts_as_static(tmp_path, kind):
    box = np.array(list(product((11, 12), (2, 3), (0, 1.7))))
    corners = {time: apply(np.linalg.inv(camera_pose(time)), box) for time in range(4)}
    assert RawDrive(write_drive(tmp_path)).moves(Track(kind, corners), 1) == (kind != "Car")


@pytest.mark.extended
def test_a_moving_vehicle_gets_its_flow_from_its_boxes_and_the_images(tmp_path):
    def car(time):
        return 8 + 1.5 * time

    folder = write_drive(tmp_path, car)
    with pytest.raises(ValueError, match="tracklet_labels"):
        semraft.open_dataset("kitti-raw-moving", tmp_path)
    write_car_boxes(folder, car)
    dataset = semraft.open_dataset("kitti-raw-moving", tmp_path)
    sample = dataset[1]
    static = semraft.open_dataset("kitti-raw", tmp_path)[1]
    points, on_car = look(1, car(1))
    seen = apply(np.linalg.inv(camera_pose(2)), points + np.array([1.5, 0, 0])) @ K.T
    flow = seen[..., :2] / seen[..., 2:] - np.indices(SIZE)[::-1].transpose(1, 2, 0)
    assert "moving1" in dataset.provides
    assert sample.moving1.sum() > 200
    assert on_car[sample.moving1].all()
    assert np.linalg.norm(sample.flow - flow, axis=2)[sample.moving1].mean() < 0.3  # The boxes miss by 1.4.
    np.testing.assert_array_equal(sample.valid & ~sample.moving1, static.valid)
    write_car_boxes(folder, car, "Cyclist")
    assert not semraft.open_dataset("kitti-raw-moving", tmp_path)[1].moving1.any()


@pytest.mark.parametrize("labeled", [f"2011_09_26/{NAME}", "2011_09_26", "."])
def test_labels_are_found_where_the_label_command_writes_them(tmp_path, labeled):
    folder = write_drive(tmp_path)
    for name in ("classes", "instances"):
        target = tmp_path / labeled / name / folder.relative_to(tmp_path / labeled) / "image_02/data"
        target.mkdir(parents=True)
        for time in range(4):
            write_ids(target / f"{time:010d}.png", np.full(SIZE, 10, np.uint8))
    for root in (tmp_path, folder.parent, folder):
        dataset = semraft.open_dataset("kitti-raw", root)
        assert (len(dataset), dataset.problems) == (3, ())
        assert "labels1" in dataset.provides
    assert (dataset[0].labels2 == 10).all()


def test_a_frame_that_kitti_has_not_scanned_is_no_fault(tmp_path):
    folder = write_drive(tmp_path)
    (folder / "velodyne_points/data/0000000001.bin").unlink()
    (folder / "velodyne_points/timestamps.txt").write_text("13:08:24.9\n\n13:08:25.1\n13:08:25.2\n")
    dataset = semraft.open_dataset("kitti-raw", tmp_path)
    assert [pair.id[-1] for pair in dataset.pairs] == ["0", "2"]
    assert not dataset.problems


def test_an_unsynced_drive_is_named_as_such(tmp_path):
    (tmp_path / "2011_09_26_drive_0001_extract/image_02/data").mkdir(parents=True)
    with pytest.raises(ValueError, match="0001_extract is an unsynced"):
        semraft.open_dataset("kitti-raw", tmp_path)


def test_a_detectors_labels_get_a_background(tmp_path):
    folder, labels = write_drive(tmp_path), np.full(SIZE, 255, np.uint8)
    labels[10:20, 30:50] = 10
    (folder / "classes").mkdir()
    for time in range(4):
        write_ids(folder / f"classes/{time:010d}.png", np.roll(labels, time, axis=1))
    sample = semraft.open_dataset("kitti-raw", tmp_path)[0]
    assert np.array_equal(sample.labels2, np.where(np.roll(labels, 1, axis=1) == 10, 10, 3))


def test_missing_and_corrupt_files_are_named(tmp_path):
    folder = write_drive(tmp_path)
    (folder / "velodyne_points/data/0000000000.bin").unlink()
    with pytest.warns(semraft.SemraftWarning, match="0000000000.bin"):
        dataset = semraft.open_dataset("kitti-raw", tmp_path)
    assert len(dataset) == 2
    assert dataset[1].valid.any()
    for file in (
        "velodyne_points/data/0000000001.bin",
        "oxts/data/0000000001.txt",
        "../calib_velo_to_cam.txt",
    ):
        (folder / file).write_text("R: 1 2")
        with pytest.raises(DamagedFile, match=file.split("/")[-1]), pytest.warns(semraft.SemraftWarning):
            semraft.open_dataset("kitti-raw", tmp_path)[0]
    with pytest.raises(ValueError, match=r"image_02[/\\]data"):
        semraft.open_dataset("kitti-raw", folder / "oxts")


@needs_real_data
def test_a_real_drive_agrees_with_the_reference():
    sample = semraft.open_dataset("kitti-raw", REAL_DATA / "kitti_raw/2011_09_26/2011_09_26_drive_0009_sync")[
        12
    ]
    flow, valid = semraft.read_flow(REAL_DATA / "kitti_raw/reference/0009/0000000012.png", encoding="kitti")
    assert sample.valid[valid].mean() > 0.4  # The scans hold every second point of the reference's.
    assert np.median(np.linalg.norm(sample.flow - flow, axis=2)[valid & sample.valid]) < 0.5


def test_a_crop_is_a_part_of_the_whole_pair(tmp_path):
    dataset, window = semraft.open_dataset("kitti-raw", write_drive(tmp_path)), Window(20, 50, 64, 96)
    whole, (part, size) = dataset[1], dataset.read_part(dataset.pairs[1], lambda size: window)
    assert size == SIZE
    for name in ("image1", "image2", "flow", "valid"):
        np.testing.assert_array_equal(getattr(part, name), window.of(getattr(whole, name)))
