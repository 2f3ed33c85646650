"""What Python programs pass as `objects`."""

from types import SimpleNamespace

import cv2
import numpy as np
import PIL.Image
import pytest
import torch

from semraft.data.objects.conversion import to_instances, to_instances_per_pair
from semraft.sample.instances import Instances
from tests.unit.inference.objects.drawn import BOXES, CARS, SIZE, assert_two_cars

MASKS = np.stack([CARS == 1, CARS == 2])
SCORES, TRACKS = np.array([0.9, 0.8]), np.array([7, 3])
TORCHVISION = {
    "boxes": torch.tensor([*BOXES.tolist(), [0, 0, 30, 30]], dtype=torch.float32, requires_grad=True),
    "labels": torch.tensor([3, 3, 1]),
    "scores": torch.tensor([*SCORES, 0.06]),
}
SUPERVISION = SimpleNamespace(
    xyxy=BOXES, mask=None, confidence=SCORES, class_id=np.array([2, 2]), tracker_id=TRACKS,
    data={"class_name": np.array(["car", "car"])},
)  # fmt: skip
ULTRALYTICS = SimpleNamespace(
    boxes=SimpleNamespace(
        xyxy=torch.tensor(BOXES + 9), conf=SCORES, cls=torch.tensor([2.0, 2]), id=TRACKS * 1.0
    ),
    masks=SimpleNamespace(
        data=torch.zeros(2, 64, 64), xy=[box[[0, 1, 2, 1, 2, 3, 0, 3]].reshape(4, 2) for box in BOXES]
    ),
    names={2: "car"},
    orig_shape=SIZE,
)
KINDS = {
    "numbers": CARS.astype(np.int64) * -5,
    "numbers as floats": torch.tensor(CARS).float(),
    "numbers with -1 as the background": CARS.astype(np.int32) - 1,
    "numbers with a batch axis": torch.tensor(CARS)[None],
    "half the size": CARS[::2, ::2],
    "mask": CARS > 0,
    "mask in three channels": np.dstack([(CARS > 0) * np.uint8(255)] * 3),
    "logits": np.where(CARS, 3.5, -7.2),
    "pillow": PIL.Image.fromarray(CARS),
    "masks": MASKS,
    "list of masks": list(torch.tensor(MASKS)),
    "probabilities": torch.tensor(MASKS)[:, None] * 0.8 + 0.1,
    "boxes": BOXES,
    "list of boxes": BOXES.tolist(),
    "boxes, scores and classes": torch.tensor(np.column_stack([BOXES, SCORES, [2, 2]])),
    "torchvision": [TORCHVISION],
    "torchvision's masks": TORCHVISION
    | {"masks": torch.tensor(np.stack([*MASKS, CARS == 0]))[:, None] * 0.9},
    "supervision": SUPERVISION,
    "ultralytics": [ULTRALYTICS],
    "instances": Instances(CARS * 3),
}


@pytest.mark.parametrize("kind", KINDS)
def test_every_kind_gives_the_two_cars(kind):
    (found,) = to_instances_per_pair(KINDS[kind], [SIZE])
    assert_two_cars(found)
    assert found.ids.dtype == np.int32


@pytest.mark.parametrize("detections", [SUPERVISION, ULTRALYTICS])
def test_detections_keep_their_properties(detections):
    found = to_instances(detections, SIZE)
    assert (found.classes, found.scores.tolist(), found.track_ids.tolist()) == (
        ("car",) * 2,
        [0.9, 0.8],
        [7, 3],
    )


@pytest.mark.extended
def test_a_path(tmp_path):
    cv2.imwrite(str(tmp_path / "mask.png"), CARS)
    assert_two_cars(to_instances(tmp_path / "mask.png", SIZE))


@pytest.mark.parametrize(
    "nothing", [[], np.zeros((0, 4)), torch.zeros(0, *SIZE), {"boxes": torch.zeros(0, 4)}, 0 * CARS]
)
def test_no_detections(nothing):
    assert to_instances(nothing, SIZE).count == 0


def test_a_batch_takes_objects_for_each_pair():
    for objects in (torch.tensor(MASKS), [BOXES[:1], BOXES[1:]], [[BOXES[0].tolist()], MASKS[1]]):
        found = to_instances_per_pair(objects, [SIZE] * 2)
        np.testing.assert_array_equal([one.ids for one in found], MASKS)
    assert [one.count for one in to_instances_per_pair(BOXES.tolist(), [SIZE] * 2)] == [2, 2]


def test_any_number_of_objects():
    numbers = np.arange(CARS.size).reshape(SIZE)
    with pytest.warns(UserWarning, match="cover most of the frame"):
        np.testing.assert_array_equal(to_instances(numbers, SIZE).ids, numbers)


@pytest.mark.parametrize(
    ("objects", "named"),
    [
        (CARS.T, "96x160"),
        (MASKS[:, :40], "40, 160"),
        (BOXES / 160, "fractions"),
        ([[96, 40, 40, 24]], "left, top, right, bottom"),
        (np.full(SIZE, np.nan), "finite"),
        (object(), "object"),
        ("detect", "semraft.label"),
        (Instances(CARS, classes=("car",)), "2 objects"),
    ],
)
def test_wrong_objects_are_named(objects, named):
    with pytest.raises(ValueError, match=f"objects: .*{named}"):
        to_instances(objects, SIZE)
