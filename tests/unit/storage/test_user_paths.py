"""Every public reader and writer understands `~`. tests/contract covers the functions of the commands."""

from pathlib import Path

import numpy as np
import pytest
import torch

import semraft
from semraft.config import RunConfig, load_config, to_json
from semraft.data import DATASETS
from semraft.data.frames import frame_pairs, single_frames
from tests.e2e.small_study import write_inputs


@pytest.fixture
def home(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in ("HOME", "USERPROFILE"):
        monkeypatch.setenv(name, str(tmp_path))
    write_inputs()
    return tmp_path


@pytest.mark.parametrize("kind", [str, Path])
def test_functions_expand_the_home_folder(kind, home):
    (home / "config.json").write_text(to_json(RunConfig(seed=7)), "utf-8")
    torch.save(semraft.raft_tiny().state_dict(), "tiny.pth")
    frames = [kind("~/yard/0a.png"), kind("~/yard/0b.png")]
    semraft.write_flow(kind("~/copy.flo"), *semraft.read_flow(kind("~/yard/0.npy")))
    assert semraft.read_flow(home / "copy.flo")[0][0, 0].tolist() == [2, 1]
    assert load_config(kind("~/config.json")).seed == 7
    assert len(DATASETS["files"](kind("~/yard"), "val")) == 2
    assert (frame_pairs(frames).count, single_frames(frames).count) == (1, 2)
    network = semraft.load(kind("~/tiny.pth"))
    expected = semraft.predict(network, "yard/0a.png", "yard/0b.png", num_updates=1)
    np.testing.assert_array_equal(semraft.predict(network, *frames, num_updates=1), expected)


@pytest.mark.parametrize("name", ["~copy.npy", "~/flow.npy"])
def test_a_file_with_a_literal_tilde_stays_readable(name, home):
    (home / "~").mkdir()
    (home / "yard/0.npy").rename(home / name)
    assert semraft.read_flow(name)[0][0, 0].tolist() == [2, 1]


def test_only_one_module_expands_the_home_folder():
    files = Path(semraft.__file__).parent.rglob("*.py")
    assert [file.name for file in files if b"expanduser" in file.read_bytes()] == ["paths.py"]
