"""A network that states the multiple of its sides gets such frames on every path."""

import jaxtyping
import numpy as np
import pytest
import torch

import semraft
from semraft.evaluation.export.network_export import export_network
from semraft.models.custom import as_network
from tests.unit.plugins.made import plugin_of
from tests.unit.plugins.networks import TINY, Pyramid, WithBatchNorm

pytestmark = pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")


class PlainOf32(Pyramid):
    size_multiple = 32


class IterativeOf32(WithBatchNorm):
    size_multiple = 32

    def features(self, image):
        skip = torch.nn.functional.avg_pool2d(image, 32).repeat_interleave(32, 2).repeat_interleave(32, 3)
        return self.feature_encoder(image - skip)


BOTH = pytest.mark.parametrize("build", [PlainOf32, IterativeOf32])


@pytest.fixture
def frames(rng):
    torch.manual_seed(0)
    return rng.integers(0, 256, (3, 70, 100, 3), np.uint8)


@BOTH
def test_predictions_and_streams_are_those_of_evenly_padded_frames(build, frames):
    model = build().eval()
    padded = np.pad(frames, ((0, 0), (13, 13), (14, 14), (0, 0)), mode="edge")
    expected = semraft.predict(model, *padded[1:], 1)[13:-13, 14:-14]
    np.testing.assert_array_equal(semraft.predict(model, *frames[1:], 1), expected)
    *_, last = map(semraft.Stream(model, finish="none", num_updates=1).push, frames)
    np.testing.assert_array_equal(last.flow, expected)


@BOTH
@torch.no_grad()
def test_a_direct_call_returns_every_output_at_the_size_of_its_images(build, frames):
    model = as_network(build()).add_heads(["warp-occlusion"], 0).eval()
    images = torch.from_numpy(frames[:2]).permute(0, 3, 1, 2)[:, None].float()
    padded = torch.nn.functional.pad(images[:, 0], (0, 28, 0, 26), mode="replicate")[:, None]
    found = model(*images, 1)
    torch.testing.assert_close(found.flow, model(*padded, 1).flow[..., :70, :100])
    assert found.occlusion.shape == (1, 70, 100)
    backward = model.backward_flow(images[1], found, 1, image1=images[0])
    torch.testing.assert_close(backward, model(images[1], images[0], 1).flow)
    if build is IterativeOf32:
        assert found.features1.shape[-2:] == (9, 13)
        assert (model(*images, 1, torch.full((1, 2, 9, 13), 5.0)).flow - found.flow).mean() > 20
        assert model.add_heads(["decoder"], 0).segment(images[0]).shape[-2:] == (70, 100)


def train(build, out, terms=()):
    data = TINY["data"] | {"world": {"size": (72, 104)}, "crop": (64, 72 if terms else 64)}
    options = TINY | {"data": data, "loss": {"terms": terms}, "optim": {"steps": 1, "batch": 2}}
    plugin = plugin_of(f"of_{build.__name__}", ARCHITECTURES={"mine": build})
    return semraft.train("world-base", out, plugins=[plugin], model={"arch": "mine"}, **options)


@pytest.mark.extended
@pytest.mark.parametrize(("build", "terms"), [(PlainOf32, []), (IterativeOf32, ["matching:1"])])
def test_crops_extra_passes_and_validation_frames_may_have_other_sizes(build, terms, tmp_path):
    run = train(build, tmp_path, [*terms, "transform-consistency:1", "census:1,mask=forward-backward"])
    assert (run / "checkpoints" / "best.pt").exists()


@pytest.mark.extended
def test_a_network_that_fails_on_the_validation_frames_stops_before_the_first_step(tmp_path):
    with pytest.raises(ValueError, match=r"72 x 104.*size_multiple"):
        train(Pyramid, tmp_path / "run")
    assert not (tmp_path / "run").exists()


def test_an_invalid_multiple_is_named(frames):
    model = IterativeOf32()
    model.size_multiple = (32, 32)
    with pytest.raises(ValueError, match="size_multiple"):
        semraft.predict(model, *frames[:2])


@pytest.mark.slow
@pytest.mark.parametrize(("build", "step"), [(WithBatchNorm, 8), (IterativeOf32, 32)])
def test_an_export_takes_all_multiples_from_the_smallest_size(build, step, tmp_path, rng, monkeypatch):
    monkeypatch.setattr(jaxtyping.config, "jaxtyping_disable", True)  # The checks would fix the sizes.
    model = build().eval()
    file = tmp_path / "net.pt2"
    with pytest.raises(ValueError, match=f"multiples of {step} from 64"):
        export_network(model, file, "torch-export", 1, size=(32, 64))
    assert export_network(model, file, "torch-export", 1) < 1e-3
    frames = rng.integers(0, 256, (2, 1, 64, 64 + step, 3), np.uint8)
    flow = torch.export.load(file).module()(*torch.from_numpy(frames))
    np.testing.assert_allclose(flow[0], semraft.predict(model, *frames[:, 0], 1), atol=1e-3)
