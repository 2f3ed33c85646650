"""Converted weights give the same flow in the target implementation, and wrapped checkpoints are read."""

import argparse
from pathlib import Path
from typing import Any

import pytest
import torch

import semraft
from semraft.cli.main import run
from semraft.config import ModelConfig
from semraft.evaluation.export.conversion import convert_weights
from semraft.models.layouts import revert
from semraft.models.weights import build_model, load_state
from tests.helpers import combinations_of
from tests.parity.torchvision_shim import raft_small

pytestmark = pytest.mark.extended


@pytest.fixture(scope="module")
def small(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Write a checkpoint of RAFT small that was trained with --num-updates 3."""
    path = tmp_path_factory.mktemp("weights") / "small.pt"
    state = build_model(ModelConfig(arch="small"), 1).state_dict()
    notes = {"semraft": 1, "arch": "small", "validation_updates": 3, "precision": "float32"}
    torch.save({**notes, "model": state}, path)
    return path


@pytest.mark.parametrize(
    ("layout", "ending"),
    combinations_of(
        ["semraft", "princeton", "torchvision"],
        ["pth", "safetensors"],
        short=[("semraft", "safetensors"), ("princeton", "pth"), ("torchvision", "pth")],
    ),
)
def test_layouts_and_formats(
    small: Path, tmp_path: Path, layout: str, ending: str, capsys: pytest.CaptureFixture[str]
) -> None:
    out = tmp_path / f"out.{ending}"
    assert run(["convert", str(small), str(out), "--layout", layout]) == 0
    printed = capsys.readouterr()
    assert "differs by 0 px" in printed.out
    assert ("--num-updates 3" in printed.err) == (layout != "semraft")
    model = semraft.load(out)
    assert model.validation_updates == (3 if layout == "semraft" else 24)
    expected = torch.load(small, weights_only=True)["model"]
    assert all(torch.equal(value, expected[name]) for name, value in model.state_dict().items())
    if ending == "pth" and layout == "princeton":
        assert all(name.startswith("module.") for name in torch.load(out, weights_only=True))
    if ending == "pth" and layout == "torchvision":
        raft_small().load_state_dict(torch.load(out, weights_only=True))


def test_two_networks_are_mixed(small: Path, tmp_path: Path) -> None:
    other, out = tmp_path / "other.pt", tmp_path / "out.pt"
    torch.save(build_model(ModelConfig(arch="small"), 2).state_dict(), other)
    assert run(["convert", str(small), str(out), "--mix-with", str(other), "--mix-frac", "0.25"]) == 0
    one, two = (semraft.load(path).state_dict() for path in (small, other))
    found = semraft.load(out)
    assert found.validation_updates == 3
    for name, value in found.state_dict().items():
        torch.testing.assert_close(value, 0.75 * one[name] + 0.25 * two[name])


@pytest.mark.parametrize(
    ("options", "says"),
    [
        (["--mix-frac", "1.5"], "--mix-frac is 1.5"),
        (["--mix-with", "tiny"], "RAFT small and RAFT tiny"),
        (["--mix-with", "heads"], "different heads"),
    ],
)
def test_networks_that_can_not_be_mixed(
    small: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str], options: list[str], says: str
) -> None:
    for name, change in (("tiny", {"arch": "tiny"}), ("heads", {"arch": "small", "heads": ("occlusion",)})):
        torch.save(build_model(ModelConfig(**change), 1).state_dict(), tmp_path / name)
    with_files = [str(tmp_path / part) if part in ("tiny", "heads") else part for part in options]
    out = tmp_path / "out.pt"
    assert run(["convert", str(small), str(out), "--mix-with", str(small), *with_files]) == 2
    assert says in capsys.readouterr().err
    assert not out.exists()


def test_all_that_a_layout_does_not_keep_is_named(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["convert", "small", str(tmp_path / "out.pth"), "--layout", "princeton"]) == 0
    said = "--num-updates 12 --start coarse --finish rigid\n"
    assert capsys.readouterr().err.endswith(said)


@pytest.mark.parametrize(
    ("change", "says"),
    [
        ({"heads": ("occlusion",), "arch": "small"}, "head occlusion"),
        ({"arch": "tiny"}, "RAFT tiny"),
        ({"arch": "small", "conditioning": "truth"}, "label conditioning"),
    ],
)
def test_parts_that_only_semraft_has(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], change: dict[str, Any], says: str
) -> None:
    torch.save(build_model(ModelConfig(**change), 1).state_dict(), tmp_path / "in.pt")
    out = tmp_path / "out.pth"
    assert run(["convert", str(tmp_path / "in.pt"), str(out), "--layout", "princeton"]) == 2
    assert says in capsys.readouterr().err
    assert not out.exists()


def test_a_copy_that_differs_replaces_no_file(
    small: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def broken(state: dict[str, torch.Tensor], layout: Any, arch: str) -> dict[str, torch.Tensor]:
        return {name: value * 1.01 for name, value in revert(state, layout, arch).items()}

    monkeypatch.setattr("semraft.evaluation.export.conversion.revert", broken)
    assert run(["convert", str(small), str(tmp_path / "out.pth")]) == 0
    earlier = (tmp_path / "out.pth").read_bytes()
    with pytest.raises(RuntimeError, match="differs by"):
        run(["convert", str(small), str(tmp_path / "out.pth"), "--layout", "torchvision", "--overwrite"])
    assert [file.read_bytes() for file in tmp_path.glob("*.pth*")] == [earlier]


def test_weights_that_diverged_are_refused_and_no_source_is_written_over(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    weights = tmp_path / "mine.pth"
    state = build_model(ModelConfig(arch="tiny"), 1).state_dict()
    torch.save({name: 1e18 * value for name, value in state.items()}, weights)
    before = weights.read_bytes()
    for out, message in (("mine.pth", "is also an input"), ("new.pth", "weights have diverged")):
        assert run(["convert", str(weights), str(tmp_path / out)]) == 2
        assert message in capsys.readouterr().err
    assert weights.read_bytes() == before
    assert list(tmp_path.iterdir()) == [weights]


def checkpoint_of_torchvision() -> dict[str, Any]:
    """Write a checkpoint in the format of torchvision's reference training script."""
    model = raft_small()
    optimizer = torch.optim.AdamW(model.parameters())
    scheduler = torch.optim.lr_scheduler.OneCycleLR(
        optimizer, max_lr=1e-4, epochs=2, steps_per_epoch=3, anneal_strategy="linear"
    )
    return {
        "model": model.state_dict(),
        "optimizer": optimizer.state_dict(),
        "scheduler": scheduler.state_dict(),
        "epoch": 1,
        "args": argparse.Namespace(model="raft_small", lr=1e-4, val_dataset=["kitti"]),
    }


@pytest.mark.parametrize("prefix", ["", "module.", "_orig_mod.", "module.raft.", "model._orig_mod."])
@pytest.mark.parametrize("wrapper", [(), ("model",), ("state_dict",), ("model_state_dict",)])
def test_wrapped_state_dicts(small: Path, prefix: str, wrapper: tuple[str, ...]) -> None:
    state = torch.load(small, weights_only=True)["model"]
    found: dict[str, Any] = {
        prefix + name: value for name, value in revert(state, "princeton", "small").items()
    }
    for name in wrapper:
        found = {name: found, "epoch": 3}
    arch, ours = load_state(found)
    assert arch == "small"
    assert all(torch.equal(ours[name], value) for name, value in state.items())


def test_a_checkpoint_of_torchvisions_training(tmp_path: Path) -> None:
    checkpoint = checkpoint_of_torchvision()
    torch.save(checkpoint, tmp_path / "raft_small_1.pth")
    model = semraft.load(tmp_path / "raft_small_1.pth")
    theirs = revert(model.state_dict(), "torchvision", "small")
    assert all(torch.equal(theirs[name], value) for name, value in checkpoint["model"].items())


@pytest.fixture(scope="module")
def with_heads(small: Path) -> Path:
    """Write the same flow network with two heads, of which the decoder is untrained."""
    state = semraft.load(small).add_heads(("segmentation", "warp-occlusion"), 0).state_dict()
    path = small.with_name("heads.pt")
    torch.save(torch.load(small) | {"model": state, "untrained_heads": ["segmentation"]}, path)
    return path


@pytest.mark.slow
@pytest.mark.parametrize(
    "arguments",
    [
        "{heads} {out} --layout princeton",
        "{heads} {out} --mix-with {plain}",
        "{plain} {out} --mix-with {heads}",
    ],
)
def test_dropping_the_heads_leaves_the_flow_network(
    small: Path, with_heads: Path, tmp_path: Path, arguments: str, capsys: pytest.CaptureFixture[str]
) -> None:
    out = tmp_path / "out.pth"
    command = ["convert", *arguments.format(heads=with_heads, plain=small, out=out).split()]
    assert run(command) == 2
    assert "--drop-heads" in capsys.readouterr().err.splitlines()[-1]
    assert run([*command, "--drop-heads"]) == 0
    torch.testing.assert_close(semraft.load(out).state_dict(), torch.load(small)["model"], rtol=0, atol=0)


@pytest.mark.parametrize("name", ["out.pt", "out.safetensors"])
def test_an_untrained_head_stays_marked(with_heads: Path, tmp_path: Path, name: str) -> None:
    assert run(["convert", str(with_heads), str(tmp_path / name), "--mix-with", str(with_heads)]) == 0
    with pytest.warns(UserWarning, match="segmentation"):
        assert semraft.load(tmp_path / name).untrained_heads == ("segmentation",)


@pytest.mark.parametrize("name", ["a.pt", "a.safetensors"])
def test_converted_weights_state_no_iterations_unless_their_source_did(tmp_path, name):
    """A stated number would replace the 32 iterations of a submission to Sintel."""
    convert_weights(semraft.raft_tiny(), tmp_path / name, "semraft")
    assert not semraft.load(tmp_path / name).has_validation_updates


def test_a_network_that_needs_labels_is_converted(tmp_path):
    model = build_model(ModelConfig(arch="tiny", conditioning="truth"), 1)
    difference_px, _ = convert_weights(model, tmp_path / "out.safetensors", "semraft")
    assert difference_px == pytest.approx(0, abs=1e-4)
    assert semraft.load(tmp_path / "out.safetensors").conditioning == "truth"
