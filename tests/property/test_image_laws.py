"""A lossless rewriting of an image, a mask or an array gives the same result."""

import numpy as np
import pytest
from PIL import Image

import semraft
from semraft.data.files.channels import join_channels, read_samples
from semraft.data.files.masks import read_mask
from semraft.data.files.pictures import write_ids, write_image
from semraft.data.labels.label_images import identify_classes
from semraft.data.labels.taxonomy import read_source_ids
from semraft.data.objects.conversion import to_instances
from semraft.sample import FlowSample
from tests.unit.inference.objects.drawn import CARS, FRAME, SIZE, assert_two_cars

ORDERS = [(0, 1, 2), (2, 0, 1)]
BITMASK = [(0, 0, 0, 0), (3, 0, 0, 7), (3, 0, 0, 9)]


def with_palette(path, colors, order):
    """Save the background and the two cars in these colors, with a palette in the given order."""
    image = Image.fromarray(np.argsort(order).astype(np.uint8)[CARS])
    image.putpalette(np.uint8(colors)[list(order)].tobytes(), "RGBA"[: len(colors[0])])
    image.save(path)
    return path


@pytest.mark.parametrize("order", ORDERS)
def test_ids_in_the_alpha_of_a_palette(order, tmp_path):
    path = with_palette(tmp_path / "0.png", BITMASK, order)
    ids = join_channels(path, read_samples(path), ("blue", "alpha"))
    np.testing.assert_array_equal(ids, np.take([0, 7, 9], CARS))
    assert to_instances(path, SIZE).classes == ("car", "car")


@pytest.mark.parametrize("order", ORDERS)
@pytest.mark.parametrize("cars", [[(0, 0, 0, 255)] * 2, [(200, 0, 0, 128), (0, 200, 0, 128)]])
def test_objects_on_a_transparent_background(cars, order, tmp_path):
    assert_two_cars(to_instances(with_palette(tmp_path / "0.png", [(0, 0, 0, 0), *cars], order), SIZE))


@pytest.mark.parametrize("order", ORDERS)
def test_a_mask_with_a_palette(order, tmp_path):
    path = with_palette(tmp_path / "0.png", [(level,) * 3 for level in (0, 255, 255)], order)
    np.testing.assert_array_equal(read_mask(path), CARS > 0)


def test_class_ids_with_a_palette_for_each_file(tmp_path):
    colors = [(number,) * 3 for number in range(3)]
    paths = [with_palette(tmp_path / f"{order[0]}.png", colors, order) for order in ORDERS]
    for path in paths:
        np.testing.assert_array_equal(read_source_ids(path, identify_classes(paths).table), CARS)


def test_an_empty_mask_in_grayscale_among_masks_in_color(tmp_path):
    paths = tmp_path / "cars.png", tmp_path / "empty.png"
    write_image(paths[0], np.uint8([(0, 0, 0), (200, 9, 0), (0, 99, 200)])[CARS])
    write_ids(paths[1], 0 * CARS)
    np.testing.assert_array_equal(read_source_ids(paths[1], identify_classes(paths).table), 0 * CARS)


def test_a_photograph_that_a_video_follows(tmp_path):
    path = tmp_path / "0.jpg"
    write_image(path, FRAME)
    path.write_bytes(path.read_bytes() + b"ftypmp42\xff\xd9 and \xff\xda occur in any long video")
    np.testing.assert_array_equal(semraft.read_image(path), FRAME)


def test_a_mirrored_view_is_collated_like_its_copy():
    image = np.dstack([CARS] * 3)[:, ::-1]
    arrays = {"image1": image, "image2": image, "flow": np.zeros((*SIZE, 2), np.float32), "valid": CARS > 0}
    batch = semraft.collate([FlowSample(id="0", scene="a", dataset="own", **arrays)])
    np.testing.assert_array_equal(batch.image1[0, 0], CARS[:, ::-1])
