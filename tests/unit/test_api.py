"""The functions that the package exports for use in other people's code."""

import doctest
import gc
import inspect
import pickle

import numpy as np
import PIL.Image
import pytest
import torch
from benchmarks.tools.torchvision_here import torchvision
from torch import nn
from torch.utils.data import DataLoader

import semraft
from semraft import losses
from semraft.config import AugmentConfig, load_config
from semraft.data import DATASETS
from semraft.data.files.pictures import write_image
from semraft.distributed import OutOfTime
from semraft.inference.conversions import FlowArray
from tests.helpers import make_sample

PUBLIC = {
    **{name: getattr(semraft, name) for name in semraft.__all__ if name != "__version__"},
    **{f"losses.{name}": getattr(losses, name) for name in losses.__all__},
}
TINY = {
    "data": {"world": {"size": (64, 96)}, "crop": [64, 64], "validation_pairs": 1, "workers": 0},
    "optim": {"steps": 2, "batch": 1},
    "num_updates": 1,
    "validation_updates": 1,
}


class Difference(nn.Module):
    """A network without parameters or RAFT's attributes: the flow is the change in red and green."""

    def forward(self, image1, image2, num_updates=3):
        return [(image2 - image1)[:, :2] * (step + 1) / num_updates for step in range(num_updates)]


@pytest.fixture
def images(rng):
    return rng.integers(0, 256, (2, 2, 67, 70, 3), dtype=np.uint8)  # Frame, batch, H, W, RGB.


@pytest.fixture(scope="module")
def world():
    return semraft.open_dataset("world", split="val", size=(64, 96))


@pytest.mark.extended
@pytest.mark.parametrize(
    "name",
    [name for name, value in PUBLIC.items() if inspect.isfunction(value) and name not in ("label", "adapt")]
    + ["Augment"],
)
def test_the_example_of_a_public_function_runs(name, tmp_path, monkeypatch):
    """The examples of `label` and `adapt` are left out, because they download models."""
    monkeypatch.chdir(tmp_path)
    names = {"semraft": semraft, "torch": torch, "np": np}
    test = doctest.DocTestParser().get_doctest(inspect.getdoc(PUBLIC[name]), names, name, None, 0)
    result = doctest.DocTestRunner(optionflags=doctest.ELLIPSIS).run(test)
    assert result.attempted > 0
    assert result.failed == 0


def test_predict_takes_arrays_paths_pillow_images_and_tensors(images, tmp_path):
    expected = (images[1].astype(np.float32) - images[0])[..., :2]
    pair = images[:, 0]
    paths = [tmp_path / "one.png", tmp_path / "two.png"]
    for path, image in zip(paths, pair, strict=True):
        write_image(path, image)
    pillow = [PIL.Image.fromarray(image).convert("RGBA") for image in pair]
    for given in (pair, paths, map(str, paths), pillow):
        np.testing.assert_array_equal(semraft.predict(Difference(), *given), expected[0])
    tensors = torch.from_numpy(images).permute(0, 1, 4, 2, 3)
    channels_first = torch.from_numpy(expected).permute(0, 3, 1, 2)
    assert torch.equal(semraft.predict(Difference(), *tensors), channels_first)
    assert torch.equal(semraft.predict(Difference(), *tensors[:, 1]), channels_first[1])


def test_predict_names_a_wrong_argument(images):
    first, second = torch.from_numpy(images).permute(0, 1, 4, 2, 3)
    deep = PIL.Image.fromarray(images[0, 0, ..., 0].astype(np.uint16) * 256)
    for arguments, named in (
        ((Difference(), first / 255, second), "^image1"),
        ((Difference(), first, second.permute(0, 2, 3, 1)), "^image2"),
        ((Difference(), first, second[:1]), "batch size"),
        ((Difference(), deep, deep), "^image1.*8 bits"),
    ):
        with pytest.raises(ValueError, match=named):
            semraft.predict(*arguments)
    with pytest.raises(ValueError, match="start='zero'"):
        semraft.predict(Difference(), first, second, start=torch.zeros(2, 9, 9))


def test_predict_restores_the_mode_of_every_module(images):
    model = Difference()
    model.frozen, model.learning = nn.BatchNorm2d(1).eval(), nn.Dropout()
    semraft.predict(model, *images[:, 0])
    assert (model.training, model.frozen.training, model.learning.training) == (True, False, True)


def test_predict_normalizes_the_images_for_torchvisions_raft(rng):
    model = torchvision.models.optical_flow.raft_small().eval()
    pair = torch.from_numpy(rng.integers(0, 256, (2, 1, 3, 128, 136), dtype=np.uint8))
    with torch.no_grad():
        expected = model(*(pair / 127.5 - 1), 1)[-1]
    torch.testing.assert_close(semraft.predict(model, *pair, num_updates=1), expected, atol=1e-3, rtol=0)


@pytest.mark.usefixtures("as_command")
def test_raft_rejects_normalized_and_unbatched_images(generator, capsys):
    model, image = semraft.raft_tiny(), torch.rand(1, 3, 64, 64, generator=generator)
    with pytest.raises(ValueError, match=r"^image1 .* -1\.\.1"):
        model(2 * image - 1, 2 * image - 1, 1)
    model(image, image, 1)
    assert "0..1" in capsys.readouterr().err
    with pytest.raises(ValueError, match=r"^image1: expected a tensor \(B, 3, H, W\)"):
        inspect.unwrap(type(model).forward)(model, image[0], image[0], 1)


def test_evaluate_scores_a_plain_module(world):
    result = semraft.evaluate(Difference(), world, pairs=2)
    samples = {sample.id: sample for sample in (world[index] for index in indices_of(world, result))}
    assert (result.num_updates, len(samples)) == (3, 2)
    for row in result.per_sample:
        sample = samples[row["id"]]
        flow = (sample.image2.astype(np.float32) - sample.image1)[..., :2]
        assert row["epe"] == pytest.approx(semraft.evaluate_flow(flow, sample.flow, sample.valid)["epe"])


def indices_of(dataset, result):
    ids = [pair.id for pair in dataset.pairs]
    return [ids.index(row["id"]) for row in result.per_sample]


def test_evaluate_flow_pools_a_batch_of_tensors(rng):
    samples = [make_sample(rng) for _ in range(2)]
    batch = semraft.collate(samples)
    flow = batch.backward_flow.requires_grad_()
    stacked = (
        np.concatenate([getattr(s, name) for s in samples]) for name in ("backward_flow", "flow", "valid")
    )
    assert semraft.evaluate_flow(flow, batch.flow, batch.valid.float()) == semraft.evaluate_flow(*stacked)
    first = samples[0]
    expected = semraft.evaluate_flow(first.backward_flow, first.flow, first.valid)
    assert semraft.evaluate_flow(flow[0], first.flow, first.valid) == expected
    with pytest.raises(ValueError, match="differ in size"):
        semraft.evaluate_flow(flow, batch.flow, batch.valid[0])


@pytest.mark.parametrize("workers", [0, 1])
@pytest.mark.slow
def test_a_dataset_works_in_a_plain_data_loader(world, workers):
    gc.collect()  # A forked worker would hang in the destructor of a video decoder that another test left.
    batch = next(iter(DataLoader(world, batch_size=2, num_workers=workers))).to("cpu")
    assert batch.ids == (world[0].id, world[1].id)
    assert torch.equal(batch.flow[1], torch.from_numpy(world[1].flow).permute(2, 0, 1))
    assert torch.equal(batch.labels2[1], torch.from_numpy(world[1].labels2).long())


def test_the_augmentation_follows_torchs_seed_and_can_be_pickled():
    dataset = semraft.open_dataset("world", size=(64, 96), transform=semraft.Augment((64, 72)))
    with torch.random.fork_rng():
        torch.manual_seed(1)
        first, second = dataset[0], dataset[0]
        torch.manual_seed(1)
        again = pickle.loads(pickle.dumps(dataset))[0]
    assert first.flow.shape == (64, 72, 2)
    assert np.array_equal(first.image1, again.image1)
    assert not np.array_equal(first.image1, second.image1)
    whole = semraft.Augment((64, 72), AugmentConfig(enabled=False))(first)
    assert np.array_equal(whole.flow, first.flow)


def test_collate_names_samples_of_different_sizes(rng):
    with pytest.raises(ValueError, match=r"\(37, 53\).*\(37, 50\).*Augment"):
        semraft.collate([make_sample(rng), make_sample(rng, width=50)])


def test_warp_and_flow_to_image_agree_between_arrays_and_tensors(rng):
    sample = make_sample(rng)
    batch = semraft.collate([sample, sample])
    warped, inside = semraft.warp(sample.image2, sample.flow)
    tensor, tensor_inside = semraft.warp(batch.image2, batch.flow)
    assert warped.dtype == np.uint8
    assert np.array_equal(inside, tensor_inside[1])
    assert np.array_equal(warped, tensor[1].round().permute(1, 2, 0))
    colors = semraft.flow_to_image(sample.flow, sample.valid)
    assert np.array_equal(colors, semraft.flow_to_image(batch.flow, batch.valid)[1].permute(1, 2, 0))
    assert not colors[~sample.valid].any()
    with pytest.raises(ValueError, match=r"^flow: expected"):
        semraft.flow_to_image(batch.flow.permute(0, 2, 3, 1))
    with pytest.raises(ValueError, match=r"image.*flow.*size"):
        semraft.warp(batch.image2[:1], batch.flow)


def test_train_takes_strings_and_resumes_only_the_same_run(tmp_path):
    run = str(tmp_path / "run")
    with pytest.raises(OutOfTime):
        semraft.train("world-base", run, max_minutes=0.0, loss={"terms": "semantic-v1:0.5"}, **TINY)
    with pytest.raises(ValueError, match=r"loss\.terms"):
        semraft.train("world-base", run, resume=True, **TINY)
    assert semraft.train(run, resume=True) == tmp_path / "run"
    assert (tmp_path / "run/checkpoints/step-000002.pt").exists()
    assert load_config(f"{run}/config.json").loss.terms[0].weight == 0.5


@pytest.mark.parametrize(
    ("options", "named"),
    [
        ({"optim": {"step": 2}}, "optim has no option 'step'"),
        ({"optim": {"steps": "many"}}, r"optim\.steps"),
        ({"precision": "fp16"}, "precision"),
        ({"model": {"arch": "mynet"}}, "unknown architecture 'mynet'.*plugins"),
    ],
)
def test_train_names_a_wrong_option_and_writes_nothing(options, named, tmp_path):
    with pytest.raises(ValueError, match=named):
        semraft.train("world-base", tmp_path / "run", **options)
    assert not (tmp_path / "run").exists()


def test_a_root_may_be_a_string(tmp_path):
    from semraft.cli.main import run

    sizes = ["--train", "2", "--val", "1", "--size", "64", "96"]
    assert run(["data", "synthesize", str(tmp_path), "--layout", "viper", *sizes]) == 0
    assert (
        len(semraft.open_dataset("viper", str(tmp_path)))
        == len(DATASETS["viper"](str(tmp_path), "train"))
        == 2
    )
    assert len(semraft.evaluate("zero", "viper", root=str(tmp_path)).per_sample) == 1


def test_reductions_of_a_flow_are_plain_numbers():
    flow = same = np.full((4, 6, 2), 3, np.float32).view(FlowArray)
    flow *= 2
    assert flow is same
    assert round(np.hypot(flow[..., 0], flow[..., 1]).mean()) == 8
    assert {type(value) for value in (flow.max(), flow[..., 0].sum(), np.median(flow))} == {np.float32}
    assert type(flow / 2) is FlowArray


@pytest.mark.parametrize("protocol", [2, pickle.HIGHEST_PROTOCOL])
def test_a_pickled_flow_does_not_need_semraft(protocol, rng):
    flow = rng.normal(size=(4, 6, 2)).astype(np.float32)
    stored = pickle.dumps({"flow": flow.view(FlowArray)[::2]}, protocol)
    assert b"semraft" not in stored
    np.testing.assert_array_equal(pickle.loads(stored)["flow"], flow[::2], strict=True)


@pytest.mark.parametrize("ids", [np.uint8([7, 24, 26]), np.uint16([0, 26001, 26002]), 2**40 + np.arange(3)])
def test_labels_are_warped_without_mixing(ids, rng):
    labels, flow = rng.choice(ids, (6, 9)), np.broadcast_to(np.float32([1.4, -0.6]), (6, 9, 2))
    expected = np.zeros_like(labels)
    expected[1:, :-2] = labels[:-1, 1:-1]
    np.testing.assert_array_equal(semraft.warp(labels, flow)[0], expected, strict=True)
    np.testing.assert_array_equal(semraft.warp(labels[..., None], flow)[0], expected[..., None])
    np.testing.assert_array_equal(semraft.warp(labels == ids[1], flow)[0], expected == ids[1])
    colors = semraft.warp(np.dstack([labels] * 3), flow, mode="nearest")[0]
    np.testing.assert_array_equal(colors[..., 2], expected)
    flows = torch.tensor(flow).permute(2, 0, 1).expand(2, -1, -1, -1)
    warped, inside = semraft.warp(torch.tensor(np.stack([labels] * 2)), flows)
    assert warped.tolist() == [expected.tolist()] * 2
    assert inside.shape == warped.shape


def test_a_gray_image_is_interpolated(rng):
    gray, flow = (
        rng.integers(0, 128, (9, 12), np.uint8) * 2,
        np.broadcast_to(np.float32([0.5, 0]), (9, 12, 2)),
    )
    np.testing.assert_array_equal(semraft.warp(gray, flow)[0][:, :-1], gray[:, :-1] // 2 + gray[:, 1:] // 2)


@pytest.mark.extended
def test_a_resumed_run_refuses_more_steps(tmp_path):
    run = semraft.train("world-base", tmp_path / "run", **TINY)
    longer = TINY | {"optim": {"steps": 5, "batch": 1}}
    with pytest.raises(ValueError, match=r"optim\.steps 2, not 5"):
        semraft.train("world-base", run, resume=True, **longer)
