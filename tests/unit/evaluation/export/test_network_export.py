"""Exported networks reproduce semraft's flow at any size, without importing semraft."""

import json
import logging
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Literal
from unittest.mock import Mock

import cv2
import jaxtyping
import numpy as np
import pytest
import torch
from torch import nn

import semraft
from semraft import loading
from semraft.cli.main import run
from semraft.config import ModelConfig
from semraft.evaluation.export import network_export
from semraft.evaluation.export.network_export import write_graph
from semraft.loading import load
from semraft.models.backbone import Backbone
from semraft.models.correlation import lookup, make_lookup, pyramid
from semraft.models.raft import RAFT
from semraft.models.weights import build_model
from tests.helpers import REAL_DATA
from tests.systems import limit_files
from tests.unit.ops.class_lists import named

PARITY_PX = 1e-3
PUBLIC_SMALL = REAL_DATA / "weights" / "raft-small.pth"


@pytest.fixture(autouse=True)
def sizes_stay_free() -> Iterator[None]:
    """Disable the shape checks, which would fix the graph's sizes, and silence torch's tracing log."""
    jaxtyping.config.update("jaxtyping_disable", True)
    logging.disable(logging.DEBUG)
    yield
    logging.disable(logging.NOTSET)


def frames(height: int, width: int) -> tuple[np.ndarray, np.ndarray]:
    noise = np.random.default_rng(3).integers(0, 256, (height // 8, width // 8, 3), dtype=np.uint8)
    texture = cv2.resize(noise, (width + 4, height), interpolation=cv2.INTER_CUBIC)
    return np.ascontiguousarray(texture[:, 4:]), np.ascontiguousarray(texture[:, :-4])


def flow_by_onnxruntime(file: Path, image1: np.ndarray, image2: np.ndarray) -> np.ndarray:
    onnxruntime = pytest.importorskip("onnxruntime")
    session = onnxruntime.InferenceSession(file, providers=["CPUExecutionProvider"])
    return session.run(["flow"], {"image1": image1[None], "image2": image2[None]})[0][0]


def assert_no_local_paths(file: Path) -> None:
    for package in (semraft, torch):
        assert file.read_bytes().count(bytes(Path(package.__file__).parent)) == 0


class Lookup(nn.Module):
    """The correlation lookup between two feature maps, as a separate module."""

    def forward(self, features1: torch.Tensor, features2: torch.Tensor, points: torch.Tensor) -> torch.Tensor:
        return make_lookup(features1, features2, levels=2, radius=1, num_updates=1)(points)


@pytest.mark.slow
def test_the_graph_of_a_lookup() -> None:
    """The lookup is the part of the graph that depends most on the frame size."""
    rng = torch.Generator().manual_seed(0)

    def inputs(height: int, width: int) -> tuple[torch.Tensor, ...]:
        maps = (torch.randn(1, 4, height, width, generator=rng) for _ in range(2))
        return *maps, 8 * torch.rand(1, 2, height, width, generator=rng)

    rows, columns = (torch.export.Dim(name, min=4, max=64) for name in ("rows", "columns"))
    sizes = ({2: rows, 3: columns},) * 3
    graph = torch.export.export(Lookup(), inputs(8, 9), dynamic_shapes=sizes, strict=False)
    given = inputs(11, 6)
    expected = lookup(pyramid(given[0], given[1], 2), given[2], 1)
    torch.testing.assert_close(graph.module()(*given), expected)


class Difference(nn.Module):
    """A small module with a network's inputs and 40 kB of weights."""

    def __init__(self) -> None:
        super().__init__()
        self.weights = nn.Parameter(torch.rand(100, 100))

    def forward(self, image1: torch.Tensor, image2: torch.Tensor) -> torch.Tensor:
        return (image1 - image2) @ self.weights


@pytest.mark.extended
@pytest.mark.filterwarnings("ignore")  # torch warns about its own code.
@pytest.mark.parametrize("kind", ["torch-export", pytest.param("onnx", marks=pytest.mark.slow)])
def test_nothing_stays_of_a_graph_that_the_disk_has_no_room_for(
    kind: Literal["onnx", "torch-export"], tmp_path: Path
) -> None:
    program = torch.export.export(Difference().eval(), (torch.rand(3, 100), torch.rand(3, 100)))
    message = r"graph can't be written: .* \(the disk at .* MB free\)"
    with limit_files(4000), pytest.raises(OSError, match=message):
        write_graph(program, tmp_path / "graph", kind)
    assert not list(tmp_path.iterdir())


def load_shallow(path: str | Path) -> RAFT:
    """Load a network without the second block of each stage, which repeats the operations of the first."""
    model = load(path)
    for stage in (*model.feature_encoder.stages, *model.context_encoder.stages):
        del stage[1]
    return model


def load_minimal(path: str | Path) -> RAFT:
    """Load RAFT small with one plain and one strided block. Single convolutions replace all other blocks."""
    model = load_shallow(path)
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(0)
        model.feature_encoder.stages[2] = nn.Sequential(nn.Conv2d(64, 96, 3, stride=2, padding=1))
        model.context_encoder.stages = nn.Sequential(nn.Sequential(nn.Conv2d(32, 96, 5, stride=4, padding=2)))
    return model


@pytest.mark.extended
@pytest.mark.parametrize(
    ("loader", "size"),
    [(load_minimal, "--size 128 136"), pytest.param(load_shallow, "", marks=pytest.mark.slow)],
)
def test_onnx(
    loader: Callable[[Path], RAFT],
    size: str,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(loading, "load", loader)  # Tracing takes a time for each operation.
    weights, out = tmp_path / "small.pt", tmp_path / "small.onnx"
    torch.save(build_model(ModelConfig(arch="small", heads=("decoder",)), 1).state_dict(), weights)
    assert run(["export", str(weights), str(out), "--num-updates", "1", *size.split()]) == 0
    printed = capsys.readouterr()
    assert re.search("1 iteration.*differs by", printed.out)
    assert re.search("leaves out .*decoder.* --heads", printed.err)
    graph = pytest.importorskip("onnx").load(out)
    assert [one.version for one in graph.opset_import] == [18]
    assert [one.name for one in graph.graph.output] == ["flow"]
    assert_no_local_paths(out)
    image1, image2 = frames(128, 136) if size else frames(72, 128)
    expected = semraft.predict(loader(weights), image1, image2, 1, "float32")
    found = flow_by_onnxruntime(out, image1, image2)
    assert np.abs(expected).max() > 0.1
    assert np.abs(found - expected).max() < PARITY_PX


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::FutureWarning")  # torch warns when it loads the graph.
@pytest.mark.parametrize("arch", ["tiny", "small"])
def test_torch_export(arch: Literal["tiny", "small"], tmp_path: Path) -> None:
    weights, out = tmp_path / "network.pt", tmp_path / "network.pt2"
    torch.save(build_model(ModelConfig(arch=arch), 1).state_dict(), weights)
    assert run(["export", str(weights), str(out), "--format", "torch-export", "--num-updates", "2"]) == 0
    image1, image2 = frames(136, 192)
    expected = semraft.predict(semraft.load(weights), image1, image2, 2, "float32")
    graph = torch.export.load(out).module()
    found = graph(*(torch.from_numpy(image)[None] for image in (image1, image2)))[0].numpy()
    assert np.abs(found - expected).max() < PARITY_PX


@pytest.mark.slow
@pytest.mark.skipif(not PUBLIC_SMALL.exists(), reason=f"no public weights at {PUBLIC_SMALL}")
def test_onnx_on_real_pairs(tmp_path: Path) -> None:
    """This prints the differences that the manual reports.

    Only the mean is checked on KITTI, because the iterations amplify rounding at a few fast pixels. Pair
    000001 moves by 50 px on average and has so many of them that it needs a wider bound.
    """
    out = tmp_path / "small.onnx"
    assert run(["export", str(PUBLIC_SMALL), str(out), "--num-updates", "12"]) == 0
    model = semraft.load(PUBLIC_SMALL)
    pairs = sorted((REAL_DATA / "middlebury").glob("*/frame10.png"))
    pairs += sorted((REAL_DATA / "kitti2015_pairs").rglob("image_2/*_10.png"))
    assert pairs
    for first in pairs:
        names = first, first.with_name(first.name.replace("10.png", "11.png"))
        image1, image2 = (cv2.imread(str(name))[..., ::-1] for name in names)
        height, width = (side // 8 * 8 for side in image1.shape[:2])
        image1, image2 = (np.ascontiguousarray(image[:height, :width]) for image in (image1, image2))
        expected = semraft.predict(model, image1, image2, 12, "float32")
        apart_px = np.abs(flow_by_onnxruntime(out, image1, image2) - expected)
        print(
            f"{first.parent.name}/{first.name}: mean {apart_px.mean():.1e} px, largest {apart_px.max():.1e}"
        )
        assert apart_px.mean() < PARITY_PX * (20 if first.name == "000001_10.png" else 1)
        assert first.parent.name == "image_2" or apart_px.max() < PARITY_PX


def save_with_heads(path: Path, heads: str) -> RAFT:
    """Save RAFT tiny with these heads. The word `backbone` gives its decoder a small vision transformer."""
    backbone = None
    if "backbone" in heads:
        pytest.importorskip("transformers")
        config = {"model_type": "dinov2", "hidden_size": 16, "num_hidden_layers": 1, "num_attention_heads": 2}
        described = {"name": "toy", "config": config, "image_mean": 3 * [0.5], "image_std": 3 * [0.2]}
        backbone = Backbone(json.dumps(described))
    names = heads.removesuffix("backbone").split()
    model = build_model(ModelConfig(arch="tiny"), 1).add_heads(names, 1, backbone)
    if "segmentation" in names:
        model.decoder.set_classes(named("background яма auto:car"))
    torch.save(model.state_dict(), path)
    return load_shallow(path)


@pytest.mark.filterwarnings("ignore")  # torch warns when it loads the graph.
@pytest.mark.parametrize(
    ("heads", "arguments"),
    [
        ("segmentation warp-occlusion", "a.pt2 --size 152 200"),
        ("segmentation warp-occlusion backbone", "a.onnx"),
        ("segmentation warp-occlusion backbone", "a.pt2"),
        ("decoder-down occlusion", "a.onnx --opset 20"),
        ("decoder occlusion", "a.pt2"),
    ],
)
@pytest.mark.slow
def test_the_heads_are_exported(
    heads: str, arguments: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(loading, "load", load_shallow)
    model = save_with_heads(tmp_path / "heads.pt", heads)
    assert run(f"export heads.pt {arguments} --heads --num-updates 1".split()) == 0
    out = tmp_path / arguments.split()[0]
    assert_no_local_paths(out)
    images = [torch.from_numpy(image)[None] for image in frames(152, 200)]
    names = ["flow", "segmentation1", "segmentation2", "occlusion"]
    if out.suffix == ".pt2":
        notes = {"classes": ""}
        found = torch.export.load(out, extra_files=notes).module()(*images)
    else:
        session = pytest.importorskip("onnxruntime").InferenceSession(out, providers=["CPUExecutionProvider"])
        found = session.run(names, {"image1": images[0].numpy(), "image2": images[1].numpy()})
        notes = session.get_modelmeta().custom_metadata_map
    assert tuple(entry["name"] for entry in json.loads(notes["classes"])) == model.class_names
    with torch.no_grad():
        prediction = model.double()(*(image.permute(0, 3, 1, 2).double() for image in images), 1)
    for name, values in zip(names, found, strict=True):
        expected = prediction.occlusion if name == "occlusion" else getattr(prediction, name).movedim(1, -1)
        assert values.shape == expected.shape
        assert (torch.as_tensor(values) - expected).abs().mean() < 1e-3, name


def test_no_pooling_of_a_head_counts_cells_beyond_the_border(monkeypatch: pytest.MonkeyPatch) -> None:
    """With both options, onnxruntime 1.22 to 1.24 divide by the whole window, and torch does not."""
    pooling = Mock(wraps=torch.nn.functional.avg_pool2d)
    monkeypatch.setattr(torch.nn.functional, "avg_pool2d", pooling)
    model = semraft.raft_tiny().add_heads(["segmentation", "warp-occlusion"], 0)
    semraft.estimate(model, *frames(72, 104), 1)
    overhanging = [call.kwargs for call in pooling.call_args_list if call.kwargs.get("ceil_mode")]
    assert {options.get("count_include_pad", True) for options in overhanging} == {False}


def test_a_graph_whose_head_differs_replaces_no_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    model = save_with_heads(tmp_path / "heads.pt", "occlusion")
    out = tmp_path / "a.pt2"
    monkeypatch.setattr(network_export, "_trace", lambda *arguments: None)
    monkeypatch.setattr(network_export, "write_graph", lambda _, file, *others: file.write_bytes(b"new"))
    out.write_bytes(b"earlier")
    monkeypatch.setattr(network_export, "_run_graph", lambda *arguments: [0.0, 5.0])
    with pytest.raises(ValueError, match="occlusion differs"):
        network_export.export_network(model, out, "torch-export", 1, heads=True)
    assert out.read_bytes() == b"earlier"


@pytest.mark.extended
@pytest.mark.parametrize(
    "arguments",
    ["a.pt2 --format onnx", "a.pt2 --opset 18", "a.onnx --opset 17", "a.pt2 --heads", "a.pt2 --size 100 128"],
)
def test_an_unsuitable_option_is_named(
    arguments: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    save_with_heads(tmp_path / "plain.pt", "")
    assert run(f"export {tmp_path}/plain.pt {tmp_path}/{arguments}".split()) == 2
    assert arguments.split()[1] in capsys.readouterr().err
    assert not list(tmp_path.glob("a.*"))


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore")  # torch warns when it loads the graph.
def test_a_graph_takes_a_batch_of_pairs(tmp_path: Path) -> None:
    model = build_model(ModelConfig(arch="tiny"), 1).eval()
    file = tmp_path / "batch.pt2"
    network_export.export_network(model, file, "torch-export", 1, size=(128, 136), batch=2)
    frames = torch.randint(256, (2, 2, 128, 136, 3), generator=torch.Generator().manual_seed(0)).byte()
    expected = model(*frames.permute(0, 1, 4, 2, 3), 1).flow.permute(0, 2, 3, 1)
    torch.testing.assert_close(torch.export.load(file).module()(*frames), expected, atol=PARITY_PX, rtol=0)
