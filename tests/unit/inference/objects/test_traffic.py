"""The key frames of a drive, the view of the detector and the tiles of the mask model."""

from types import SimpleNamespace

import cv2
import msgspec
import numpy as np
import pytest
import torch

import semraft
from semraft.config.label_models import ObjectOptions
from semraft.data.objects.detections import Detection
from semraft.data.objects.own_vehicle import is_own_vehicle
from semraft.inference.estimator.tracking.facts import Outlook
from semraft.inference.estimator.tracking.tracker import Tracker
from semraft.inference.objects import outlines, sources, traffic
from semraft.inference.objects.pretrained import box_masks
from semraft.inference.objects.pretrained.fovea import place_fovea
from semraft.inference.objects.pretrained.labeler import Labeler, without_overlaps
from semraft.inference.objects.pretrained.loading import Pretrained
from semraft.inference.objects.sources import open_objects
from semraft.inference.objects.traffic import KeyFrames, follow_traffic
from tests.unit.inference.estimator.scene.street import street
from tests.unit.inference.objects.pretrained.tiny_models import save_tiny_models

SAM = Pretrained(SimpleNamespace(device=torch.device("cpu")), None, "masks")
LABELER = SimpleNamespace(is_detector=True, sam=SAM, description="")
IMAGE = np.zeros((90, 160, 3), np.uint8)
CAR = Detection((40.0, 30.0, 80.0, 60.0), "car", 0.9)
SMALL = Detection((100.0, 30.0, 112.0, 40.0), "car", 0.9)


@pytest.fixture
def follow(monkeypatch):
    """Follow still frames, whose key frames show the given detections in turn, and then the last again."""

    def run(shown, frames, duration_s=0.1, turn_px=0.0, growth=1.0, budget=traffic.FAST_BUDGET):
        outlook = Outlook(duration_s, turn_px=turn_px)
        log = SimpleNamespace(keys=[], masked=[], found=[])

        def find_boxes(*_):
            log.keys.append(len(log.found))
            return shown[min(len(log.keys), len(shown)) - 1]

        def masks(sam, image, boxes, precision):
            for left, top, right, bottom in boxes.astype(int):
                log.masked.append((len(log.found), left))
                mask = np.zeros(image.shape[:2], bool)
                mask[top:bottom, left:right] = True
                mask[top : top + 5, left : left + 5] = False
                yield mask

        monkeypatch.setattr(outlines, "masks_in_tiles", masks)
        monkeypatch.setattr(sources, "shared_labeler", lambda *_: LABELER)
        source = open_objects("detect", None, in_drive=True)
        source.find_boxes = find_boxes
        tracker, keys = Tracker(), KeyFrames()
        for _ in range(frames):
            found, keys = follow_traffic(source, tracker, keys, IMAGE, outlook, budget)
            log.found.append(found)
            if growth != 1:
                step = cv2.getRotationMatrix2D((60, 45), 0, growth)
                tracker.tracks = [track._replace(step=step) for track in tracker.tracks]
            keys = msgspec.msgpack.decode(msgspec.msgpack.encode(keys), type=KeyFrames)
        return log

    return run


@pytest.mark.parametrize(("frames_per_s", "keys"), [(10, [0, 6, 12, 18]), (30, [0, 18]), (1, [*range(20)])])
def test_key_frames_follow_the_time_and_not_the_count(frames_per_s, keys, follow):
    assert follow([[]], 20, 1 / frames_per_s).keys == keys


def test_a_turn_brings_key_frames_forward_within_the_budget(follow):
    assert follow([[]], 20, turn_px=50.0, budget=traffic.BUDGET).keys == [0, 4, 8, 12, 16]
    assert follow([[]], 20, turn_px=50.0).keys == [0, 6, 12, 18]


@pytest.mark.parametrize(("growth", "third_key"), [(1.1, 8), (1.02, 10)])
def test_a_large_object_that_grows_brings_a_key_frame_forward(growth, third_key, follow):
    log = follow([[CAR._replace(name="person")]], 11, growth=growth, budget=traffic.BUDGET)
    assert log.keys[2] == third_key


@pytest.mark.parametrize(("growth", "frames"), [(1.05, [0, 4]), (1.01, [0])])
def test_a_near_vehicle_that_grows_gets_a_new_mask_between_two_key_frames(growth, frames, follow):
    assert [frame for frame, _ in follow([[CAR]], 6, growth=growth).masked] == frames


def drive_past(monkeypatch, fronts, looks_ahead, length=150):
    """Yield the objects of each frame, in which a textured car has its front in one of these columns."""
    texture = cv2.resize(np.random.default_rng(0).integers(60, 255, (10, 40, 3), np.uint8), (length, 50))
    images = np.zeros((len(fronts), 180, 320 + length, 3), np.uint8)
    for image, front in zip(images, fronts, strict=True):
        image[80:130, max(front, 0) : max(front, 0) + length] = texture
    images = list(np.ascontiguousarray(images[:, :, length:]))

    def find_boxes(image, *_):
        left, top, width, height = cv2.boundingRect(image[..., 0].copy())
        return [Detection((left, top, left + width, top + height), "car", 0.9)] if width else []

    monkeypatch.setattr(sources, "shared_labeler", lambda *_: SimpleNamespace(is_detector=True, sam=None))
    source = open_objects("detect", None, in_drive=True)
    source.find_boxes = find_boxes
    tracker, keys, outlook = Tracker(), KeyFrames(), Outlook(0.05)
    for at, image in enumerate(images, 1):
        later = [(one, outlook) for one in images[at:] if looks_ahead]
        found, keys = follow_traffic(source, tracker, keys, image, outlook, traffic.FAST_BUDGET, later)
        tracker = Tracker.from_state(tracker.state())
        yield found


def test_a_vehicle_that_enters_is_carried_backward_to_its_first_frames(monkeypatch):
    fronts = range(-12, 72, 6)
    found = list(drive_past(monkeypatch, fronts, looks_ahead=True))
    assert [one.numbers for one in found] == 4 * [[]] + 10 * [[1]]
    np.testing.assert_allclose(
        [one.boxes[0] for one in found[4:]], [(0, 80, front, 130) for front in fronts[4:]], atol=3
    )


def test_the_mask_of_an_entering_vehicle_reaches_the_border_without_a_look_ahead(monkeypatch):
    *_, found = drive_past(monkeypatch, range(40, 100, 6), looks_ahead=False)
    np.testing.assert_allclose(found.boxes, [(0, 80, 94, 130)], atol=3)


def test_the_rest_of_an_object_that_leaves_is_gone(monkeypatch):
    found = drive_past(monkeypatch, [30, 24, 18, 12, 6], looks_ahead=False)
    assert [one.count for one in found] == [1, 1, 1, 1, 0]


def test_only_a_large_object_without_a_recent_mask_gets_one(follow):
    log = follow([[CAR, SMALL]], 20)
    assert log.masked == [(0, 40), (18, 40)]
    assert {tuple(sorted(found.numbers)) for found in log.found} == {(1, 2)}
    assert {int((found.ids > 0).sum()) for found in log.found} == {40 * 30 - 25 + 12 * 10}


def test_a_mask_that_no_longer_fits_its_detection_is_made_again(follow):
    assert follow([[CAR], [CAR._replace(box=(54.0, 30.0, 94.0, 60.0))]], 7).masked == [(0, 40), (6, 54)]


@pytest.mark.parametrize(("sightings", "counts"), [(1, [1, 0, 0, 0]), (2, [1, 1, 1, 0])])
def test_only_a_confirmed_object_outlasts_one_key_frame_that_misses_it(sightings, counts, follow):
    assert [found.count for found in follow([[CAR]] * sightings + [[]], 19).found[::6]] == counts


def test_a_class_changes_only_when_it_is_outvoted(follow):
    found = follow([[CAR], [CAR], [CAR._replace(name="truck")]], 19).found[::6]
    assert [one.classes[0] for one in found] == ["car", "car", "car", "truck"]


@pytest.mark.parametrize(("size", "focus"), [((480, 640), (300.0, 200.0)), ((1080, 1920), (-4000.0, 600.0))])
def test_the_view_magnifies_the_horizon_and_its_boxes_return_to_the_frame(size, focus):
    image = np.zeros((*size, 3), np.uint8)
    box = size[1] // 2, int(focus[1]) - 10, size[1] // 2 + 50, int(focus[1]) + 30
    image[box[1] : box[3], box[0] : box[2]] = 255
    fovea = place_fovea(size, focus)
    view = fovea.view(image)
    left, top, width, height = cv2.boundingRect((view[..., 0] > 127).astype(np.uint8))
    assert fovea.to_frame(np.array([left, top, left + width, top + height])) == pytest.approx(
        box, abs=size[1] / 800
    )
    assert fovea.to_frame(np.array([0, 0, *view.shape[1::-1]])) == pytest.approx((0, 0, *size[::-1]))
    assert view[..., 0].size < 250_000
    assert height / len(view) > 1.5 * 40 / size[0]


def test_the_masks_of_the_tiles_return_to_their_objects(monkeypatch):
    def bright_parts(sam, mosaic, prompts, *_):
        sizes.append(mosaic.shape[:2])
        for left, top, right, bottom in np.rint(prompts).astype(int):
            mask = np.zeros(mosaic.shape[:2], bool)
            mask[top:bottom, left:right] = mosaic[top:bottom, left:right, 0] > 127
            yield mask

    sizes = []
    boxes = np.array([[0, 100, 300, 300], [400, 90, 460, 130], [500, 50, 520, 110], [600, 120, 640, 150]])
    shapes = np.zeros((4, 300, 640), bool)
    for shape, (left, top, right, bottom) in zip(shapes, boxes, strict=True):
        shape[top:bottom, left:right] = True
        shape[top : (top + bottom) // 2, left : (left + right) // 2] = False
    image = np.repeat(shapes.any(axis=0)[..., None] * np.uint8(255), 3, axis=2)
    monkeypatch.setattr(box_masks, "_masks_in_band", bright_parts)
    for mask, shape in zip(box_masks.masks_in_tiles(SAM, image, boxes.astype(float)), shapes, strict=True):
        assert (shape & ~mask).sum() < 0.01 * shape.sum()
        assert mask.sum() < 1.15 * shape.sum()
    assert sizes == [(224, 448)]


def test_a_part_of_a_vehicle_is_dropped_but_not_what_stands_in_front_of_it():
    bus = Detection((0.0, 0.0, 100.0, 100.0), "bus", 0.99)
    again = Detection((5.0, 5.0, 100.0, 95.0), "truck", 0.9)
    window = Detection((10.0, 10.0, 60.0, 40.0), "car", 0.9)
    car = Detection((10.0, 60.0, 60.0, 102.0), "car", 0.8)
    person = Detection((70.0, 20.0, 80.0, 60.0), "person", 0.75)
    assert without_overlaps([person, car, window, again, bus]) == [bus, car, person]


@pytest.mark.parametrize(
    ("box", "is_kept"),
    [((0.0, 0.0, 200.0, 200.0), False), ((0.0, 0.0, 200.0, 150.0), True), ((0.0, 110.0, 200.0, 250.0), True)],
    ids=["building", "truck behind it", "near pickup"],
)
def test_a_tall_vehicle_through_which_a_distant_car_shows_is_dropped(box, is_kept):
    car = Detection((10.0, 125.0, 45.0, 150.0), "car", 0.99)
    large = Detection(box, "truck", 0.9)
    assert without_overlaps([large, car]) == [car, large][: 1 + is_kept]


@pytest.mark.parametrize(
    ("box", "name", "is_own"),
    [
        ((2, 3, 638, 355), "train", True),
        ((100, 290, 600, 360), "car", True),
        ((10, 20, 60, 50), "person", True),
        ((120, 40, 540, 360), "truck", False),
        ((0, 240, 200, 360), "car", False),
    ],
)
def test_the_own_vehicle_is_told_from_near_traffic(box, name, is_own):
    fixed = np.zeros((360, 640), bool)
    fixed[:50, :70] = True
    assert is_own_vehicle([float(edge) for edge in box], name, fixed.shape, fixed) is is_own


@pytest.fixture(scope="module")
def models(tmp_path_factory):
    return save_tiny_models(tmp_path_factory.mktemp("models"))


@pytest.mark.extended
@pytest.mark.parametrize(("every", "frames"), [(None, 2), (2, 4)])
def test_a_stream_detects_by_time_unless_an_interval_is_stated(every, frames, models):
    options = ObjectOptions(
        model=str(models / "detector"), mask_model=str(models / "sam"), detect_every=every
    )
    stream = semraft.Stream(semraft.load(), "detect", fast=True, frames_per_s=10, object_options=options)
    results = [stream.push(street().image1) for _ in range(8)]
    assert stream._feed.labels.source.frames == frames
    assert {one.class_name for one in results[-1].objects} == {"car, automobile"}


@pytest.mark.extended
def test_the_view_is_detected_in_bfloat16_where_it_is_native_and_the_hood_is_left_out(models, monkeypatch):
    monkeypatch.setattr(sources, "shared_labeler", Labeler)
    monkeypatch.setattr(sources, "choose_precision", lambda *_: "bfloat16")
    options = ObjectOptions(model=str(models / "detector"), mask_model=None)
    source, types = open_objects("detect", None, options, in_drive=True), []
    projection = source.labeler.pretrained.model.model.input_projection
    projection.register_forward_hook(lambda _, inputs, output: types.append(str(output.dtype)))
    (found,) = source.find_boxes(IMAGE, (80.0, 45.0), None)
    fovea = place_fovea(IMAGE.shape, (80.0, 45.0))
    expected = np.array([1 / 8, 1 / 4, 3 / 8, 3 / 4]) * ((len(fovea.x) - 1, len(fovea.y) - 1) * 2)
    assert found.box == pytest.approx(fovea.to_frame(expected), abs=1)
    assert types == ["torch.bfloat16"]
    assert source.find_boxes(IMAGE, (80.0, 45.0), np.ones(IMAGE.shape[:2], bool)) == []
    assert source.find_objects(IMAGE, np.ones(IMAGE.shape[:2], bool)).count == 0
