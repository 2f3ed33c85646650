"""SEA-RAFT's public files load in each of their forms.

sea_raft_layout.txt lists the tensors in the state dicts of ptlflow 0.4.2, which has the authors' names.
"""

import re
from itertools import product
from pathlib import Path

import pytest
import safetensors.torch
import torch
from torch import Tensor

import semraft
from semraft.cli import main
from semraft.evaluation.export.conversion import convert_weights, in_layout
from semraft.models.layouts import expected_shapes
from semraft.models.weights import load_state

State = dict[str, Tensor]


def official_shapes(size: str) -> dict[str, tuple[int, ...]]:
    shapes = {}
    for line in Path(__file__).with_name("sea_raft_layout.txt").read_text("utf-8").splitlines():
        sizes, pattern, *shape = line.split()
        if size in sizes:
            for parts in product(*(part.split("|") for part in pattern.split("."))):
                shapes[".".join(parts)] = tuple(map(int, shape))
    return shapes


def official_state(size: str) -> State:
    """Give each tensor a value of its own. The views take no memory."""
    state = {
        name: torch.tensor(1e-6 * number).expand(shape) if shape else torch.tensor(number)
        for number, (name, shape) in enumerate(official_shapes(size).items(), 1)
    }
    return {name: state[name.replace("bn3.", "downsample.1.")] for name in state}


def assert_same(found: State, expected: State) -> None:
    assert found.keys() == expected.keys()
    assert all(torch.equal(found[name], expected[name]) for name in expected)


@pytest.mark.parametrize("size", "sm")
def test_the_size_is_recognized_from_the_official_tensors(size: str) -> None:
    assert expected_shapes("princeton", f"sea-raft-{size}") == official_shapes(size)
    for prefix in ("", "module."):
        arch, _ = load_state({prefix + name: value for name, value in official_state(size).items()})
        assert arch == f"sea-raft-{size}"


@pytest.mark.extended
@pytest.mark.parametrize(("dropped", "has_config"), [("downsample.1.", False), ("bn3.", True)])
def test_a_folder_has_the_shared_norm_under_one_name(tmp_path: Path, dropped: str, has_config: bool) -> None:
    state = official_state("s")
    kept = {name: value.contiguous() for name, value in state.items() if dropped not in name}
    safetensors.torch.save_file(kept, tmp_path / "model.safetensors")
    if has_config:
        (tmp_path / "config.json").write_text("{}")
    model = torch.hub.load(str(Path(__file__).parents[3]), "sea_raft_s", source="local", weights=tmp_path)
    assert_same(in_layout(model, "princeton"), state)
    assert main.run(["convert", str(tmp_path), str(tmp_path / "model.safetensors")]) == 2


@pytest.mark.parametrize(
    ("settings", "updates", "has_uncertainty"),
    [({"iters": 12, "use_var": True}, 12, True), ({"iters": None, "use_var": False}, 4, False)],
)
def test_the_settings_of_ptlflow_apply(settings: dict, updates: int, has_uncertainty: bool) -> None:
    model = semraft.load({"state_dict": official_state("s"), "hyper_parameters": settings})
    assert (model.validation_updates, model.has_uncertainty) == (updates, has_uncertainty)


def test_raft_keeps_its_iterations_in_a_checkpoint_of_ptlflow() -> None:
    checkpoint = {"state_dict": semraft.raft_small().state_dict(), "hyper_parameters": {"iters": 32}}
    assert semraft.load(checkpoint).validation_updates == 24


@pytest.mark.extended
def test_conversion_there_and_back(tmp_path: Path) -> None:
    torch.manual_seed(0)
    state = in_layout(semraft.sea_raft_s(), "princeton")
    assert not convert_weights(semraft.load(state), tmp_path / "ours.safetensors", "semraft")[1]
    model = semraft.load(tmp_path / "ours.safetensors")
    model.has_stale_mixtures = True
    assert "uncertainty" in convert_weights(model, tmp_path / "theirs.pth", "princeton")[1]
    assert_same(torch.load(tmp_path / "theirs.pth"), state)


@pytest.mark.parametrize("change", ["another block", "other widths", "no iterations"])
def test_a_related_network_gets_a_short_line(change: str) -> None:
    state = official_state("m")
    if change == "another block":
        state |= {name.replace("refine.1", "refine.2"): value for name, value in state.items()}
    elif change == "other widths":
        state |= {name: torch.zeros(3) for name in state if "refine.1" in name}
    else:
        state = {name: value for name, value in state.items() if not re.match("fnet|update_block", name)}
    with pytest.raises(ValueError, match=r"missing|no known RAFT or SEA-RAFT") as error:
        load_state(state)
    assert len(str(error.value)) < 250


def test_a_clone_without_its_weights_is_explained(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match=r"no model\.safetensors"):
        semraft.load(tmp_path)
    (tmp_path / "model.safetensors").write_text("version https://git-lfs.github.com/spec/v1\n")
    with pytest.raises(ValueError, match="git lfs pull"):
        semraft.load(tmp_path)
