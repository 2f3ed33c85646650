"""The forms of images, flows and objects that the functions for one pair take."""

import numpy as np
import pytest
import torch

import semraft
from semraft.inference import api
from semraft.inference.conversions import to_flow_arrays, to_images
from semraft.inference.objects import sources
from tests.unit.data.frames.clips import frame
from tests.unit.inference.jobs.jobs import Shift

pytestmark = pytest.mark.filterwarnings("ignore:.*no rigid scene")


def batch(*numbers):
    return torch.from_numpy(np.stack([frame(number) for number in numbers])).permute(0, 3, 1, 2)


@pytest.mark.parametrize("dtype", [torch.float32, torch.float64, torch.bfloat16])
def test_float_images_are_rounded_to_their_gray_levels(dtype):
    np.testing.assert_array_equal(
        to_images("a", batch(0, 1).to(dtype).requires_grad_()), [frame(0), frame(1)]
    )
    np.testing.assert_array_equal(to_images("a", frame(0) - 0.4), [frame(0)])
    assert to_images("a", np.array([[[-7.0, 100, 262]]]))[0].tolist() == [[[0, 100, 255]]]


@pytest.mark.parametrize(
    ("gain", "offset", "named"),
    [
        (1 / 255, 0, r"\* 255"),
        (2 / 255, -1, r"127\.5"),
        (1, -128, "from -"),
        (257, 0, "from"),
        (1, np.nan, "nan"),
    ],
)
def test_floats_in_another_range_are_rejected(gain, offset, named):
    with pytest.raises(ValueError, match=f"image2.*{named}"):
        semraft.predict(Shift(), batch(0).float(), batch(1).float() * gain + offset)


def test_predict_detects_the_objects_of_each_first_image(monkeypatch):
    class Detector(sources.ModelSource):
        description = fingerprint = ""
        every = 1

        def __init__(self, *options):
            pass

        def load(self):
            pass

        def find_objects(self, image):
            return semraft.Instances((image[..., 0] > 200).astype(np.int32))

    def record(network, pair, *others):
        used.append(pair.objects.ids)
        return estimate_pair(network, pair, *others)

    used = []
    estimate_pair = api.estimate_pair
    monkeypatch.setattr(sources, "ModelSource", Detector)
    monkeypatch.setattr(api, "estimate_pair", record)
    semraft.predict(Shift(), batch(0, 5), batch(1, 6), objects="detect")
    np.testing.assert_array_equal(used, batch(0, 5)[:, 0] > 200)


@pytest.mark.extended
def test_one_flow_for_a_batch_gives_a_result_for_each_pair():
    flow = torch.ones(2, 64, 96)
    refined = semraft.refine_flow(batch(0, 5), batch(1, 7), flow)
    torch.testing.assert_close(refined[1], semraft.refine_flow(frame(5), frame(7), flow))


@pytest.mark.parametrize("name", ["top_padding", "keep"])
def test_estimate_rejects_a_misspelled_option(name):
    with pytest.raises(ValueError, match=name):
        semraft.estimate(Shift(), frame(0), frame(1), **{name: "Half"})


def test_the_byte_order_of_an_array_does_not_matter():
    swapped = np.dtype(np.float32).newbyteorder()
    np.testing.assert_array_equal(to_images("a", frame(0).astype(swapped)), [frame(0)])
    (flow,) = to_flow_arrays("start", np.array([[[1.5, -2]]], swapped), 1)
    assert torch.from_numpy(flow).tolist() == [[[1.5, -2]]]


@pytest.mark.parametrize("size", [(12_000, 20_000), (10**6, 10**6), (64, 33_534)])
def test_an_absurd_image_is_rejected_before_it_is_copied(size):
    for image in (np.broadcast_to(np.uint8(0), (*size, 3)), torch.zeros(()).expand(3, *size)):
        with pytest.raises(ValueError, match=f"image1 is {size[1]}x{size[0]}.*max_side"):
            to_images("image1", image)


def test_the_limits_apply_to_the_size_that_max_side_leaves():
    strip = np.broadcast_to(np.uint8(0), (80, 33_534, 3))
    assert to_images("image1", strip, max_side=1000)[0].shape == strip.shape
    with pytest.raises(ValueError, match="33534x64"):  # No side is reduced below 64 px.
        to_images("image1", strip[:64], max_side=1000)


def test_gray_and_rgba_images_equal_their_rgb_images():
    gray = frame(0)[..., 1]
    rgba = np.dstack([frame(0), gray])
    plane = torch.tensor(gray)
    for image in (gray, gray[..., None], np.float32(gray), plane, plane[None], plane[None, None]):
        np.testing.assert_array_equal(to_images("a", image), [np.dstack([gray] * 3)])
    for image in (rgba, torch.tensor(rgba).permute(2, 0, 1), torch.tensor(rgba).permute(2, 0, 1)[None]):
        np.testing.assert_array_equal(to_images("a", image), [frame(0)])


@pytest.mark.parametrize("name", ["a.flo", "a.npy"])
def test_a_tensor_can_be_written_drawn_and_scored(name, tmp_path, rng):
    flow = rng.normal(size=(5, 7, 2)).astype(np.float32)
    valid = flow[..., 0] > 0
    tensor = torch.tensor(flow, requires_grad=True).permute(2, 0, 1)
    for given in ((tensor, torch.tensor(valid)), (tensor[None], torch.tensor(valid)[None].float())):
        assert semraft.write_flow(tmp_path / name, *given) == valid.sum()
        stored = semraft.read_flow(tmp_path / name)
        np.testing.assert_equal(stored, (flow * valid[..., None] + 0, valid))
    np.testing.assert_array_equal(semraft.flow_to_image(stored), semraft.flow_to_image(flow, valid))
    with pytest.raises(ValueError, match="one pair"):
        semraft.write_flow(tmp_path / name, torch.stack([tensor, tensor]))
    for truth in (flow + np.float32([3, 4]), tensor[None] + torch.tensor([3, 4]).view(2, 1, 1)):
        assert semraft.evaluate_flow(flow, truth)["epe"] == pytest.approx(5)
