"""Checkpoints of other training code, and networks inside torch's wrappers."""

import argparse
import collections
import datetime
import inspect
import os
import types
from pathlib import Path, PureWindowsPath

import benchmarks.tools.torchvision_here  # noqa: F401
import numpy as np
import pytest
import torch
from torch import nn
from torchvision.models.optical_flow import raft_small

import semraft
from semraft.models.custom import CustomNetwork, as_network
from semraft.models.state_dicts import unwrap_state_dict
from semraft.models.tensor_files import digest_of, read_tensors
from semraft.storage.records import DamagedFile
from semraft.system.notices import SemraftWarning

WRAPPERS = {
    "parallel": nn.DataParallel,
    "compiled": lambda module: torch.compile(module, backend="eager"),
    "both": lambda module: torch.compile(nn.DataParallel(module), backend="eager"),
    "averaged": torch.optim.swa_utils.AveragedModel,
}


@pytest.fixture(scope="module")
def state():
    return semraft.raft_tiny().state_dict()


def prefixed(prefix, state):
    return {prefix + name: value for name, value in state.items()}


@pytest.mark.parametrize("is_zip", [True, False])
def test_scores_paths_and_settings_beside_the_weights_are_ignored(state, tmp_path, is_zip):
    beside = {
        "best": np.mean([1.2, 1.4]),
        "history": np.arange(3, dtype=np.float32),
        "names": np.array(["a", None], object),
        "random": np.random.RandomState(0).get_state(),
        "args": argparse.Namespace(root=Path("data"), out=PureWindowsPath("C:/runs"), best=np.int64(3)),
        "config": types.SimpleNamespace(steps=range(3)),
        "log": collections.defaultdict(list, epe=[np.float32(1)]),
        "recent": collections.deque([1, 2], 5),
        "saved": datetime.datetime(2024, 5, 1, tzinfo=datetime.UTC),
        "torch": torch.__version__,
    }
    torch.save({"model": state, **beside}, tmp_path / "best.pth", _use_new_zipfile_serialization=is_zip)
    assert digest_of(semraft.load(tmp_path / "best.pth").state_dict()) == digest_of(state)


def save_in_the_old_format(content, path):
    torch.save(content, path, _use_new_zipfile_serialization=False)
    return path


def test_the_format_before_torch_1_6_needs_no_support_by_torch(tmp_path, monkeypatch):
    """torch 2.16 refuses to read that format safely."""
    monkeypatch.delattr(torch.serialization, "_legacy_load")
    grid = torch.arange(300 * 24.0).reshape(300, 4, 6)
    dtypes = torch.float64, torch.float16, torch.bfloat16, torch.int64, torch.uint8, torch.bool
    tensors = {str(dtype): grid[0].to(dtype) for dtype in dtypes}
    tensors |= {f"copy{number}": row.clone() for number, row in enumerate(grid)}
    tensors |= {"view": grid[1:, 2].T, "empty": torch.empty(0), "parameter": nn.Parameter(grid[2])}
    loaded = read_tensors(save_in_the_old_format(tensors, tmp_path / "old.pth"))
    torch.testing.assert_close(loaded, tensors, rtol=0, atol=0)


def test_an_old_file_is_rejected_if_it_is_truncated_or_holds_code(tmp_path):
    whole = save_in_the_old_format({"weight": torch.ones(50)}, tmp_path / "old.pth").read_bytes()
    for length in range(15, len(whole), 7):
        (tmp_path / "cut.pth").write_bytes(whole[:length])
        with pytest.raises(DamagedFile, match=r"cut\.pth"):
            read_tensors(tmp_path / "cut.pth")
    with pytest.raises(DamagedFile, match="print"):
        read_tensors(save_in_the_old_format({"hook": print}, tmp_path / "code.pth"))


@pytest.mark.parametrize("kind", [torch.optim.AdamW, torch.optim.SGD])
def test_a_scheduler_whose_state_holds_its_method_is_ignored(state, tmp_path, kind):
    layer = nn.Linear(1, 1)
    optimizer = kind(layer.parameters())
    scheduler = torch.optim.lr_scheduler.OneCycleLR(optimizer, 4e-4, 100)
    layer(torch.ones(1)).backward()
    optimizer.step()
    schedule = scheduler.state_dict() | {"anneal_func": scheduler.get_lr}
    torch.save({"model": state, "scheduler": schedule}, tmp_path / "old.pth")
    assert digest_of(semraft.load(tmp_path / "old.pth").state_dict()) == digest_of(state)
    assert not callable(read_tensors(tmp_path / "old.pth")["scheduler"]["anneal_func"])


@pytest.mark.parametrize(("key", "other"), [("model", "model_ema"), ("state_dict", "callbacks")])
def test_a_weight_average_that_is_not_loaded_is_named(state, key, other):
    average = {name: 0.5 * tensor for name, tensor in state.items()}
    for held in (average, {"EMA": prefixed("module.", average)}):
        with pytest.warns(SemraftWarning, match=f"'{key}'.*'{other}'"):
            loaded = semraft.load({other: held, key: state})
        assert digest_of(loaded.state_dict()) == digest_of(state)


def test_a_rejected_checkpoint_names_the_object_and_runs_nothing(state, tmp_path):
    class Maker:
        def __reduce__(self):
            return os.mkdir, (str(tmp_path / "made"),)

    for held, named in ((Maker(), "mkdir"), (np.array([Maker()]), "mkdir"), (nn.ReLU(), "ReLU")):
        torch.save({"model": state, "other": held}, tmp_path / "best.pth")
        with pytest.raises(DamagedFile, match=rf"{named}.*state_dict\(\)"):
            semraft.load(tmp_path / "best.pth")
    assert not (tmp_path / "made").exists()


@pytest.mark.parametrize("key", ["net", "model_state", "generator_weights"])
@pytest.mark.parametrize("prefix", ["net.", "module.flow._orig_mod."])
def test_weights_are_found_under_any_key_and_prefix(state, key, prefix):
    loaded = semraft.load({key: prefixed(prefix, state), "optimizer": {"state": {}}, "epoch": 3})
    assert digest_of(loaded.state_dict()) == digest_of(state)


@pytest.mark.parametrize("beside", [{"arch": "small", "encoder": {"width": 3}}, {"head.bias": torch.ones(1)}])
def test_a_usual_key_may_hold_something_else(state, beside):
    loaded = semraft.load({"model": beside, "state_dict": state})
    assert digest_of(loaded.state_dict()) == digest_of(state)


def test_other_tensors_are_named_and_two_networks_are_rejected(state):
    with pytest.warns(SemraftWarning, match="loss.weight"):
        semraft.load({"state_dict": prefixed("flow.", state) | {"loss.weight": torch.ones(1)}})
    for two in (
        {"student": state, "teacher": state},
        prefixed("student.", state) | prefixed("teacher.", state),
    ):
        with pytest.raises(ValueError, match=r"student.*teacher"):
            semraft.load(two)


@pytest.mark.parametrize("wrap", WRAPPERS.values(), ids=WRAPPERS)
def test_wrappers_keep_the_stored_settings(wrap):
    model = semraft.raft_tiny()
    model.validation_updates, model.validation_start, model.validation_finish = 3, "coarse", "fused"
    found = inspect.unwrap(as_network)(wrap(model))  # The type checks reject a compiled network.
    assert (found.validation_updates, found.validation_start, found.validation_finish) == (
        3,
        "coarse",
        "fused",
    )


@pytest.mark.parametrize("wrap", WRAPPERS.values(), ids=WRAPPERS)
def test_wrappers_keep_the_input_range_of_torchvisions_raft(wrap):
    network, seen = as_network(wrap(raft_small())), []
    network.module.forward = lambda image1, *_: seen.append(image1) or [image1[:, :2]]
    network(torch.zeros(1, 3, 8, 8), torch.zeros(1, 3, 8, 8))
    assert seen[0].unique().tolist() == [-1]
    assert network.validation_updates == 12


@pytest.mark.parametrize("wrap", WRAPPERS.values(), ids=WRAPPERS)
def test_a_wrapped_network_has_plain_names_and_loads_either_kind(wrap):
    plain, network = nn.Linear(2, 2), CustomNetwork(wrap(nn.Linear(2, 2)))
    assert list(network.state_dict()) == ["weight", "bias"]
    for prefix in ("", "_orig_mod.", "module."):
        nn.init.normal_(plain.weight)
        network.load_state_dict(prefixed(prefix, plain.state_dict()))
        assert digest_of(network.state_dict()) == digest_of(plain.state_dict())
    with pytest.raises(RuntimeError, match="extra"):
        network.load_state_dict(plain.state_dict() | {"extra": torch.ones(1)})


@pytest.mark.filterwarnings("ignore:.*not the weights under 'ema'")
def test_the_network_is_found_beside_another_one_under_a_usual_key(state):
    other = nn.Linear(1, 1).state_dict()
    for checkpoint in (
        {"model": other, "flow": state},
        {"model": other, "net": {"state_dict": state}},
        {"models": {"depth": other, "flow": state}},
        {"model": {"state_dict": state}, "ema": prefixed("x.", state) | other},
    ):
        assert unwrap_state_dict(checkpoint).keys() == state.keys()


@pytest.mark.parametrize("wrap", [lambda module: module, nn.DataParallel])
def test_a_module_that_holds_a_custom_network_loads_its_own_state_dict(wrap):
    saved, loaded = (nn.ModuleDict({"flow": CustomNetwork(wrap(nn.Linear(2, 2)))}) for _ in range(2))
    saved.flow.add_heads(["warp-occlusion"], seed=1)
    loaded.flow.add_heads(["warp-occlusion"], seed=2)
    loaded.load_state_dict(saved.state_dict())
    torch.testing.assert_close(loaded.state_dict(), saved.state_dict())
