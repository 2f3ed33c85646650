"""A label's own number is its frame, wherever the labels begin, end or skip."""

from pathlib import Path

import cv2
import pytest

from semraft.config.label_models import ObjectOptions
from semraft.data.objects.files.file_source import require_separate_labels
from semraft.data.objects.files.matching import InputFrames
from semraft.inference.objects.sources import open_objects
from tests.unit.data.objects.detection_forms import write
from tests.unit.inference.objects.drawn import CARS, FRAME, SIZE

pytestmark = pytest.mark.filterwarnings("ignore:.*no labels for", "ignore:.*count from 1")
COUNT = 24
ROWS = {
    "table": ("frame,left,top,right,bottom\n", "{0},96,40,136,64\n"),
    "mot": ("", "{1},1,96,40,40,24,0.9,-1,-1,-1\n"),
    "mot with titles": ("frame,id,bb_left,bb_top,bb_width,bb_height\n", "{1},1,96,40,40,24\n"),
    "kitti": ("", "{0} 1 Car 0 0 -1.5 96 40 136 64 1.5 1.6 3.9 1 2 20 0\n"),
}
KINDS = [*ROWS, "yolo", "masks"]


def open_labels(folder, kind, frames, used=None, images=None, **options):
    """Write labels for some frames, with the numbers that their format gives to them."""
    if kind in ROWS:
        header, row = ROWS[kind]
        write(folder, "a.txt", header + "".join(row.format(frame, frame + 1) for frame in frames))
    for frame in frames if kind == "yolo" else ():
        write(folder, f"{frame:04}.txt" if images else f"clip_{frame + 1}.txt", "2 0.7 0.5 0.2 0.2")
    for frame in frames if kind == "masks" else ():
        cv2.imwrite(str(folder / f"{frame:04}.png"), CARS)
    path = folder / "a.txt" if kind in ROWS else folder
    inputs = InputFrames.of_video(Path("clip.mp4"), COUNT, SIZE, used)
    if images:
        paths = [Path(f"/frames/{number:04}.png") for number in images]
        inputs = InputFrames.of_images(paths, SIZE, used and [paths[at] for at in used])
    return open_objects(path, inputs, ObjectOptions(**options))


def numbers(frames):
    return sorted(int(frame.stem) if isinstance(frame, Path) else frame for frame in frames)


@pytest.mark.parametrize("images", [None, range(COUNT)], ids=["video", "images"])
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("frames", [range(6, 12), range(13), range(0, 8, 4), (3, 4, 9), (5,)], ids=str)
def test_labels_stay_on_their_frames(frames, kind, images, tmp_path):
    assert numbers(open_labels(tmp_path, kind, frames, images=images).labels) == list(frames)


@pytest.mark.parametrize("images", [None, range(COUNT)], ids=["video", "images"])
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize(
    ("frames", "skipped"),
    [((0, 4), [1, 2, 3, 5, 6, 7]), ((4, 12), [5, 6, 7, 13, 14, 15]), ((2, 3, 9), [4, 5, 6, 10, 11, 12])],
)
def test_a_step_only_carries_labels_that_have_gaps(frames, skipped, kind, images, tmp_path):
    source = open_labels(tmp_path, kind, frames, images=images, objects_step=4)
    assert (numbers(source.labels), numbers(source.skipped)) == (list(frames), skipped)


@pytest.mark.parametrize("kind", ["table", "mot", "masks"])
def test_a_step_counts_labels_without_gaps(kind, tmp_path):
    assert numbers(open_labels(tmp_path, kind, range(3), objects_step=4).labels) == [0, 4, 8]


def test_ultralytics_counts_with_its_stride_across_a_frame_without_detections(tmp_path):
    assert numbers(open_labels(tmp_path, "yolo", (0, 1, 3), objects_step=4).labels) == [3, 7, 15]


@pytest.mark.parametrize(("frames", "cause"), [(range(6, 12), "omit that option"), ((0, 1, 3), "own frame")])
def test_a_step_that_does_not_fit_advises_no_start(frames, cause, tmp_path):
    with pytest.raises(ValueError, match=cause) as raised:
        open_labels(tmp_path, "mot", frames, objects_step=4)
    assert "objects_start" not in str(raised.value)


@pytest.mark.parametrize("images", [None, range(COUNT)], ids=["video", "images"])
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("used", [range(15, 20), [2]], ids=str)
def test_a_range_may_have_no_labels(used, kind, images, tmp_path):
    source = open_labels(tmp_path, kind, [7], used, images)
    assert source.labels == {}
    assert source.instances(used[0], FRAME).count == 0


def test_labels_that_fit_no_frame_of_the_input_are_rejected(tmp_path):
    with pytest.raises(ValueError, match="no label fits"):
        open_labels(tmp_path, "mot", range(100, 110), objects_start=1)


@pytest.mark.parametrize("frames", [(0, 5), (5, 10), (10, 15)])
def test_rows_of_every_fifth_image_may_end_early(frames, tmp_path):
    assert numbers(open_labels(tmp_path, "table", frames, images=range(0, 40, 5)).labels) == list(frames)


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize(
    ("frames", "used"), [(range(12), None), (range(8), range(3)), ((1, 2, 3, 5, 6), None)], ids=str
)
def test_labels_that_may_count_every_nth_frame_need_a_step(frames, used, kind, tmp_path):
    with pytest.raises(ValueError, match="objects_step"):
        open_labels(tmp_path, kind, frames, used, objects_start=int(kind.startswith(("mot", "yolo"))))
    if 0 in frames:
        source = open_labels(tmp_path, kind, frames, used, objects_step=1)
        assert numbers(source.labels) == list(used or frames)


@pytest.mark.parametrize("images", [None, range(COUNT)], ids=["video", "images"])
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize(
    ("frames", "used", "skipped"),
    [((0, 3, 6, 12), None, [1, 2, 4, 5, 7, 8, 13, 14]), ((0, 2, 4), [1], [1, 3, 5]), ((0, 4, 14), None, [])],
)
def test_labels_of_every_nth_frame_are_carried(frames, used, skipped, kind, images, tmp_path):
    assert numbers(open_labels(tmp_path, kind, frames, used, images).skipped) == skipped


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize(("busy", "empty"), [("a", "b"), ("1", "2"), ("clip_2", "clip_1")])
@pytest.mark.parametrize("is_folder", [True, False])
def test_an_empty_table_is_a_clip_without_objects(busy, empty, is_folder, tmp_path):
    write(tmp_path, f"{busy}.txt", "".join(ROWS["mot"][1].format(0, frame + 1) for frame in range(COUNT)))
    (tmp_path / f"{empty}.txt").touch()
    inputs = [InputFrames.of_video(Path(f"{name}.mp4"), COUNT, SIZE) for name in (busy, empty)]
    require_separate_labels(str(tmp_path), inputs, ObjectOptions())
    assert open_objects(tmp_path, inputs[0]).instances(2, FRAME).count == 1
    source = open_objects(tmp_path if is_folder else tmp_path / f"{empty}.txt", inputs[1])
    assert [source.instances(frame, FRAME).count for frame in range(3)] == [0, 0, 0]
