"""A near labeled car gets a car's shape. The rendered car has that shape, so it tests only the fit."""

from dataclasses import replace
from functools import cache

import msgspec
import numpy as np
import pytest
from benchmarks.tools.rendered_car import SIZE, Thing, find_entries, render_car, render_street
from PIL import Image

import semraft
from semraft import SceneOptions
from semraft.cli.main import run
from semraft.data.objects.conversion import to_instances
from semraft.inference.estimator.scene.cars import car_state as at
from semraft.inference.estimator.scene.cars import stage
from semraft.inference.estimator.scene.cars.shape import build_faces, build_solids
from semraft.inference.estimator.scene.cars.view import find_view
from semraft.inference.estimator.scene.foreground.boxes import rate_boxes
from semraft.inference.estimator.scene.foreground.carried_labels import carry_labels
from semraft.inference.estimator.scene.kernels.car_view_numba import measure_gaps, place_car
from semraft.inference.estimator.state import Memory
from semraft.inference.jobs.resume import _to_array
from semraft.inference.objects.sources import instances_of_sample
from semraft.sample.geometry.lens import centered_intrinsics
from semraft.sample.geometry.types import CameraMotion
from semraft.storage.digests import from_array
from tests.helpers import REAL_DATA, needs_real_data

pytestmark = pytest.mark.extended  # The kernels of the fit take seconds to compile.

ONCOMING = -3.0, 7.0, np.pi, 0.7
PARKED = 3.0, 6.3, 0.0, 0.0
CROSSING = 1.0, 6.5, -np.pi / 2, 0.6
OFF = SceneOptions(car_shape=False)


def refine(car, objects, options=SceneOptions(), flow=None):
    images = (render_car(frame, *car).image for frame in (0, 1))
    return semraft.estimate_scene(*images, flow, objects, options=options)


@cache
def without_shape(car):
    return refine(car, render_car(0, *car).objects(), OFF).flow


def outliers(flow, frame, region=None):
    return semraft.evaluate_flow(flow, frame.flow, frame.mask if region is None else region)["fl"]


@pytest.fixture
def fits(monkeypatch):
    """Record the result of each car's fit."""
    estimate = stage.estimate_car
    found = []

    def recorded(*arguments, **options):
        found.append(estimate(*arguments, **options))
        return found[-1]

    monkeypatch.setattr(stage, "estimate_car", recorded)
    return found


@pytest.fixture
def seen(rng):
    view = find_view(CameraMotion(centered_intrinsics(SIZE), np.eye(3), np.array([0, 0, -1.0])), None)
    state = np.zeros(at.SIZE)
    state[[at.X, at.Y, at.Z, at.TRAVEL, at.SPEED]] = 3, 1.6, 7, 0.4, -0.5
    return view, state, view.rays(rng.uniform((280, 80), (470, 175), (400, 2)).T)


def test_the_kernel_sees_the_hulls_of_the_vertices(seen):
    view, state, rays = seen
    surface = view.surface(state, rays)
    depths = np.minimum(
        *(find_entries(one + state[at.POSITION], rays.T) for one in build_solids(np.zeros(7)))
    )
    hits = np.isfinite(depths)
    assert 0.3 < hits.mean() < 0.8
    assert np.mean((surface.gaps_m < 0) == hits) > 0.97  # Similar faces are merged.
    assert np.percentile(abs(surface.depths_m - depths)[hits], 80) < 0.03
    moved = centered_intrinsics(SIZE) @ (rays * surface.depths_m - [[0], [0], [0.4 * 1.6 + 0.5]])
    assert surface.targets == pytest.approx(moved[:2] / moved[2], abs=1e-2)


def test_the_derivatives_equal_finite_differences(seen, rng):
    view, state, rays = seen
    state += rng.normal(size=at.SIZE) * np.where(np.arange(at.SIZE) < at.FIRST_DIMENSION, 0.03, 1)
    faces = tuple(build_faces())
    surface = view.surface(state, rays)
    inside = surface.gaps_m < -0.05

    def gaps(state):
        return measure_gaps(place_car(state, faces, view.projection), faces, rays)

    for entry, step in enumerate(0.002 * np.eye(at.SIZE)):
        of_targets = (
            view.surface(state + step, rays).targets - view.surface(state - step, rays).targets
        ) / 0.004
        of_gaps = (gaps(state + step)[0] - gaps(state - step)[0]) / 0.004
        # The rest are rays that graze the car or cross an edge.
        assert np.isclose(surface.derivatives[:, entry], of_targets, 0.02, 0.1)[:, inside].mean() > 0.9, entry
        assert np.isclose(gaps(state)[1][entry], of_gaps, 0.02, 0.005).mean() > 0.9, entry


@pytest.mark.parametrize("car", [ONCOMING, PARKED, CROSSING], ids=["oncoming", "parked", "crossing"])
def test_the_fit_finds_the_heading_the_speed_and_the_flow(car, fits):
    frame = render_car(0, *car)
    scene = refine(car, frame.objects())
    (fit,) = fits
    assert np.cos(fit.state[at.HEADING] - car[2]) > 0.98
    assert fit.state[at.SPEED] == pytest.approx(car[3], abs=0.2)
    assert outliers(scene.flow, frame) < 5
    assert scene.moving[frame.mask].mean() == (car[3] > 0)


def test_a_fast_car_is_found_although_its_flow_is_far_off():
    fast = -3.0, 8.0, np.pi, 2.0
    frame = render_car(0, *fast)
    assert outliers(refine(fast, frame.objects()).flow, frame) < 10


def test_the_class_decides_whether_an_object_gets_the_shape():
    frame = render_car(0, *ONCOMING)
    assert outliers(without_shape(ONCOMING), frame) > 7
    assert np.array_equal(refine(ONCOMING, frame.objects("truck")).flow, without_shape(ONCOMING))
    assert outliers(refine(ONCOMING, frame.mask).flow, frame) < 3


def test_a_truck_that_has_been_called_a_car_gets_the_shape():
    frame = render_car(0, *ONCOMING)
    assert (
        outliers(refine(ONCOMING, replace(frame.objects("truck"), may_be_car=np.array([True]))).flow, frame)
        < 3
    )


def test_the_ground_in_a_moving_shadow_gets_the_flow_of_the_road(monkeypatch):
    things = (Thing(-3.0, 9.0, np.pi, 0.5, shadow_m=0.5),)
    (image1, truth, ids), (image2, _, _) = (render_street(frame, things) for frame in (0, 1))
    is_shadow = (image1[..., 0] < 35) & (ids == 0)
    # The given flow carries the shadow along with its car, as a network does.
    moved = render_street(0, (things[0], Thing(-3.0, 9.0, np.pi, 0.5, (2.8, 0.051, 5.4))))[1]

    def score_shadow():
        flow = semraft.estimate_scene(image1, image2, moved, semraft.Instances(ids, ("car",))).flow
        return semraft.evaluate_flow(flow, truth, is_shadow)["fl"]

    painted = score_shadow()
    monkeypatch.setattr(stage, "paint_shadow", lambda *arguments: None)
    assert painted < score_shadow() / 2


def test_the_backward_flow_gains_from_the_labels_of_image_1():
    leaving = -3.0, 7.0, np.pi, 0.7
    first, second = (render_car(frame, *leaving) for frame in (0, 1))
    # The frames are swapped, so that the true flow is the backward flow.
    plain, labeled = (
        semraft.estimate(
            semraft.load(), second.image, first.image, backward=True, fast=True, objects=one
        ).backward_flow
        for one in (None, second.objects())
    )
    stays = first.mask & (np.indices(SIZE)[1] + first.flow[..., 0] > 0)
    assert outliers(labeled, first, stays) < outliers(plain, first, stays) / 2


def test_the_backward_flow_of_a_job_uses_the_mask_of_the_second_image(tmp_path):
    first, second = (render_car(frame, *ONCOMING) for frame in (0, 1))
    masks = first.mask * np.uint8(255), np.zeros(SIZE, np.uint8)
    for folder, images in (("frames", (first.image, second.image)), ("masks", masks)):
        (tmp_path / folder).mkdir()
        for name, image in zip("10", images, strict=True):  # The true flow is the backward flow.
            Image.fromarray(image).save(tmp_path / folder / f"{name}.png")
    options = ["--objects", tmp_path / "masks", "--formats", "backward", "--fast", "--out", tmp_path / "flow"]
    assert not run(["predict", *map(str, [tmp_path / "frames", *options])])
    assert outliers(semraft.read_flow(tmp_path / "flow/0_backward.flo")[0], first) < 5


def test_a_carried_box_stays_a_box_around_its_car():
    first, second = (render_car(frame, -1.0, 9.0, np.pi, 0.7) for frame in (0, 1))
    carried = carry_labels(to_instances(first.objects().boxes, SIZE).ids, first.flow)
    assert rate_boxes(carried, carried > 0)[0].any()
    assert semraft.Instances(carried).boxes == pytest.approx(second.objects().boxes, abs=4)


def test_an_outline_without_a_class_must_fit_a_car(fits):
    y, x = np.indices(SIZE)
    refine(PARKED, np.hypot((x - 400) / 22, (y - 85) / 75) < 1)
    assert fits == [None]


def test_the_shape_gives_the_outline_inside_a_box():
    frame = render_car(0, *ONCOMING)
    boxes = frame.objects().boxes
    left, top, right, bottom = boxes[0]
    background = np.zeros(SIZE, bool)
    background[top:bottom, left:right] = ~frame.mask[top:bottom, left:right]
    scene = refine(ONCOMING, boxes)
    assert outliers(scene.flow, frame) < 15
    assert scene.moving[frame.mask].mean() > 0.9
    assert scene.moving[background].mean() < 0.5


def test_a_mask_among_neighbors_is_not_a_box_and_a_box_with_a_hole_is():
    everywhere = np.ones(SIZE, bool)
    assert not rate_boxes(render_car(0, *PARKED).objects().ids, everywhere)[0].any()
    ids = np.zeros(SIZE, np.int32)
    ids[20:80, 30:130] = 1
    ids[20:40, 50:90] = 0
    assert np.array_equal(rate_boxes(ids, everywhere)[0], ids > 0)


def test_an_uncertain_fit_leaves_the_flow_unchanged(fits):
    leaving = -2.6, 2.2, np.pi, 1.2  # None of its pixels is in image 2.
    flow = render_car(0, *leaving).flow
    objects = render_car(0, *leaving).objects()
    assert np.array_equal(refine(leaving, objects, flow=flow).flow, refine(leaving, objects, OFF, flow).flow)
    assert fits[0].uncertainty > stage.MAX_UNCERTAINTY


def test_a_reduced_image_gets_the_shape_at_its_full_size():
    large = *ONCOMING, (2 * SIZE[0] + 1, 2 * SIZE[1] + 3)
    frame = render_car(0, *large)
    assert outliers(refine(large, frame.objects(), SceneOptions(max_pixels=100_000)).flow, frame) < 8


@pytest.mark.slow
def test_a_track_keeps_its_car_while_it_leaves_the_image(monkeypatch):
    frames = [render_car(number, -2.8, 7.6, np.pi, 0.3) for number in range(7)]

    def score_last_pairs():
        stream = semraft.Stream(semraft.load(), fast=True, frames_per_s=10)
        results = [stream.push(frame.image, frame.objects()) for frame in frames]
        return outliers(results[-2].flow, frames[-3]) + outliers(results[-1].flow, frames[-2])

    with_track = score_last_pairs()
    monkeypatch.setattr("semraft.inference.estimator.step.recall_cars", lambda *_: {})
    assert with_track < 0.85 * score_last_pairs()


def test_a_sample_names_the_classes_of_its_objects():
    sample = semraft.open_dataset("world", split="val", size=(64, 96))[0]
    ids = np.zeros((64, 96), np.int32)
    ids[5:20, 5:30] = 4
    ids[30:50, 40:90] = 9
    labels = np.select([ids == 4, ids == 9], [11, 10]).astype(np.uint8)
    found = instances_of_sample(replace(sample, instances1=ids, labels1=labels))
    assert found.classes == ("large_vehicle", "car")


@pytest.mark.slow
def test_the_class_reaches_the_geometry_from_predict_and_evaluate(fits, tmp_path):
    first, second = (render_car(frame, *ONCOMING) for frame in (0, 1))
    for name, frame in (("a", first), ("b", second)):
        Image.fromarray(frame.image).save(tmp_path / f"{name}.png")
    semraft.write_flow(tmp_path / "a.flo", first.flow)
    (tmp_path / "pairs.csv").write_text("image1,image2,flow,split\na.png,b.png,a.flo,val\n", "utf-8")
    dataset = semraft.open_dataset("files", tmp_path, "val")
    box = ",".join(map(str, first.objects().boxes[0]))
    for name, count in (("bus", 0), ("car", 3)):
        table = tmp_path / f"{name}.csv"
        table.write_text(f"image,left,top,right,bottom,class\na.png,{box},{name}\n", "utf-8")
        semraft.predict(semraft.load(), first.image, second.image, objects=first.objects(name))
        for method in ("small", "dis"):
            semraft.evaluate(method, dataset, objects=str(table))
        assert len(fits) == count


def test_every_entry_point_can_turn_the_shape_off(fits, tmp_path):
    first, second = (render_car(frame, *ONCOMING) for frame in (0, 1))
    images = first.image, second.image
    folder = tmp_path / "testing/image_2"
    folder.mkdir(parents=True)
    for name, image in zip(("000000_10", "000000_11"), images, strict=True):
        Image.fromarray(image).save(folder / f"{name}.png")
    mask = tmp_path / "000000_10.png"
    Image.fromarray(first.mask * np.uint8(255)).save(mask)
    semraft.write_flow(tmp_path / "a.flo", first.flow)
    row = f"{folder / '000000_10.png'},{folder / '000000_11.png'},a.flo,val"
    (tmp_path / "pairs.csv").write_text(f"image1,image2,flow,split\n{row}\n", "utf-8")

    semraft.predict(semraft.load(), *images, objects=mask, fast=True, car_shape=False)
    semraft.refine_flow(*images, first.flow, mask, car_shape=False)
    stream = semraft.Stream(semraft.load(), fast=True, car_shape=False)
    for image in images:
        stream.push(image, mask)
    commands = [
        ["predict", *sorted(folder.iterdir()), "--fast", "--formats", "flo", "--out", tmp_path / "flow"],
        ["evaluate", "small", "dis", "--dataset", "files", "--root", tmp_path],
        ["submit", "kitti", tmp_path, "--partial", "--out", tmp_path / "kitti.zip"],
    ]
    for command in commands:
        assert not run([*map(str, command), "--objects", str(mask), "--no-car-shape"])
    assert fits == []
    assert not run([*map(str, commands[0]), "--objects", str(mask), "--overwrite"])  # It is another job.
    assert len(fits) == 1


def test_the_progress_of_a_job_holds_its_cars():
    cars = {7: at.KnownCar(np.linspace(0, 1, at.SIZE), 12.5)}
    stored = msgspec.msgpack.encode(Memory(cars=cars), enc_hook=from_array)
    loaded = msgspec.msgpack.decode(stored, type=Memory, dec_hook=_to_array).cars
    assert np.array_equal(loaded[7].state, cars[7].state)
    assert loaded[7].support == 12.5


@needs_real_data
def test_labels_remove_a_third_of_the_outliers_on_kitti():
    dataset = semraft.open_dataset("kitti", REAL_DATA / "kitti2015_pairs", "val")
    plain, labeled = (
        semraft.evaluate("small", dataset, objects=one).metrics["fl"] for one in ("", "dataset")
    )
    assert labeled < 2 / 3 * plain
