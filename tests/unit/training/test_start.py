"""The start of a training run: its weights, its checks, and its use of the file system."""

import json
import os
import shlex
from collections import Counter
from pathlib import Path
from typing import Any

import pytest
import torch

import semraft
from semraft.cli import main
from semraft.config import DataConfig, ModelConfig, changed, load_config, to_json
from semraft.config.recipes import RECIPES
from semraft.data import shared_memory
from semraft.distributed import Processes
from semraft.models.kernel_choice import prefers_plain
from semraft.models.weights import build_model
from semraft.runs.directory import require_new_run
from semraft.sample import DamagedFile
from semraft.training import loop, open_session, run_data
from semraft.training.records.data_changes import require_same_data
from semraft.training.request import RunRequest
from semraft.training.step import training_step
from tests.run_options import run_config
from tests.systems import needs_symlinks
from tests.unit.data.fake_trees import write_viper
from tests.unit.training.tiny_run import CONFIG

TINY = shlex.split(
    "--data.crop 64 64 --data.world.size 64 72 --data.workers 0 --data.validation-pairs 1 --optim.steps 1 "
    "--optim.batch 1 --num-updates 1 --validation-updates 1 --saved-pairs 0 --device cpu --precision float32"
)


@pytest.mark.parametrize("recipe", ["world-base", "viper-baseline"])
def test_the_architecture_is_read_from_the_weights(recipe: str) -> None:
    base = RECIPES[recipe].config
    assert base.model.arch != "small"
    assert run_config(base, ["--model.weights", "small"], "train").model.arch == "small"
    assert run_config(base, ["--model.weights=small", "--model.arch=auto"], "train").model.arch == "small"
    assert run_config(base, ["--model.weights", "raft-small"], "train").model.arch == "auto"  # No download.
    assert run_config(base, ["--seed", "1"], "train").model.arch == base.model.arch


@pytest.mark.extended
def test_a_run_records_the_architecture_of_its_weights(tmp_path: Path) -> None:
    assert build_model(ModelConfig(weights="small"), 0).arch == "small"
    assert ModelConfig().arch == "large"
    semraft.train(CONFIG, tmp_path, model={"weights": "small"}, optim={"steps": 1}, validate_start=False)
    assert load_config(tmp_path / "config.json").model.arch == "small"


@pytest.mark.extended
@pytest.mark.parametrize(
    "options",
    [
        "--model.weights small --model.arch large",
        "--model.weights absent.pt",
        "--precision float16",
        "--device cuda:99",
        "--data.train viper",
        "--loss.terms segmentation:1",
        "--data.crop 128 128 --data.small-frames refuse",
        "--tracker clearml",
    ],
)
def test_a_rejected_run_writes_nothing(options: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(open_session, "find_spec", lambda name: None)
    assert main.run(["train", "world-base", *TINY, *options.split()]) in (1, 2)
    assert not list(tmp_path.iterdir())


def test_a_study_reads_its_weights_before_it_writes(tmp_path: Path) -> None:
    for weights, code in (("absent.pt", 2), ("raft-small", 1)):
        assert main.run(["study", "run", "smoke", "--model.weights", weights, "--out", str(tmp_path)]) == code
    assert not list(tmp_path.iterdir())


def test_a_batch_that_processes_cannot_share_writes_nothing(tmp_path: Path) -> None:
    """Otherwise a requeue script resumes with the rejected batch size after the user has corrected it."""
    config, cpu = changed(CONFIG, optim={"batch": 6}), loop.runtime.choose_device("cpu")
    with (
        pytest.raises(ValueError, match="4 processes"),
        open_session.open_session(RunRequest(config, tmp_path / "run"), cpu, Processes(0, 4), lambda: False),
    ):
        pass
    assert not list(tmp_path.iterdir())


def test_an_unreadable_first_batch_writes_nothing(tmp_path: Path) -> None:
    def corrupt(*arguments: Any) -> Any:
        raise DamagedFile("frame.png", "is truncated")
        yield

    with pytest.raises(DamagedFile):
        loop.train(RunRequest(CONFIG, tmp_path / "run", open_batches=corrupt))
    assert not list(tmp_path.iterdir())


@pytest.mark.extended
@pytest.mark.usefixtures("as_command")
def test_a_small_shared_memory_trains_without_workers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(shared_memory, "free_shared_bytes", lambda: 1e5)
    run = loop.train(RunRequest(changed(CONFIG, data={"workers": 3}, optim={"steps": 1}), tmp_path))
    assert capsys.readouterr().err.count("--shm-size") == 1
    assert '"loader_workers": 0' in (run / "environment.json").read_text("utf-8")


@pytest.mark.extended
@pytest.mark.usefixtures("as_command")
def test_the_device_is_printed_and_the_options_of_the_arithmetic_act(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    seen = []

    def state() -> tuple[bool, bool]:
        return torch.are_deterministic_algorithms_enabled(), prefers_plain(torch.device("cpu"))

    def step(*arguments: Any) -> Any:
        seen.append(state())
        return training_step(*arguments)

    for name, fields in {"default": {}, "chosen": {"deterministic": True, "kernels": "plain"}}.items():
        loop.train(RunRequest(changed(CONFIG, optim={"steps": 1}, **fields), tmp_path / name, step=step))
        assert capsys.readouterr().err.startswith("device: cpu (")
    assert [*seen, state()] == [(False, False), (True, True), (False, False)]
    with pytest.raises(ValueError, match=r"model\.correlation"):
        changed(CONFIG, deterministic=True, device="cuda", model={"correlation": "on-demand"})


def test_a_resumed_run_may_change_its_device_and_kernels(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Started(Exception):
        pass

    def train(request: RunRequest) -> None:
        raise Started(request.config)

    (tmp_path / "config.json").write_text(to_json(changed(CONFIG, device="cuda")))
    monkeypatch.setattr(loop, "train", train)
    with pytest.raises(Started) as started:
        main.run(["train", "--resume", str(tmp_path), "--kernels", "plain", "--device", "cpu"])
    assert started.value.args == (changed(CONFIG, kernels="plain"),)


@pytest.mark.usefixtures("as_command")
def test_an_earlier_run_without_a_checkpoint_starts_again(tmp_path: Path) -> None:
    """The old config.json lacks newer fields, which must not count as a different configuration."""
    config = json.loads(to_json(CONFIG))
    del config["kernels"], config["deterministic"]
    (tmp_path / "config.json").write_text(json.dumps(config))
    require_new_run(tmp_path, to_json(CONFIG))
    with pytest.raises(ValueError, match="--output"):
        require_new_run(tmp_path, to_json(changed(CONFIG, seed=1)))


class CountedEntry:
    """A directory entry that counts its first `stat` call. os.DirEntry caches the result."""

    def __init__(self, entry: os.DirEntry[str], calls: Counter[str]) -> None:
        self.entry, self.calls, self.is_cached = entry, calls, False

    def stat(self) -> os.stat_result:
        self.calls[self.entry.path] += not self.is_cached
        self.is_cached = True
        return self.entry.stat()

    def __getattr__(self, name: str) -> Any:
        return getattr(self.entry, name)


def test_a_start_on_viper_makes_one_stat_call_per_used_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for split in ("train", "val"):
        write_viper(tmp_path, split, "001", list(range(10, 40, 2)))
        for number in set(range(10, 40, 2)) - {10, 20, 30}:  # No pair uses the images of these frames.
            (tmp_path / split / "flow" / "001" / f"001_{number:05d}.npz").unlink()
    calls, scandir = Counter[str](), os.scandir

    class CountedScan(list[CountedEntry]):
        def __enter__(self) -> CountedScan:
            return self

        def __exit__(self, *_: object) -> None:
            pass

    def counted(function: Any) -> Any:
        return lambda path, **options: calls.update([str(path)]) or function(path, **options)

    config = DataConfig(train="viper", validation=("viper",), root=str(tmp_path))
    with monkeypatch.context() as patch:
        patch.setattr(os, "scandir", lambda path: CountedScan(CountedEntry(e, calls) for e in scandir(path)))
        patch.setattr(os, "stat", counted(os.stat))
        patch.setattr(os, "lstat", counted(os.lstat))
        training, _ = run_data.training_data(config)
        validation, left_out = run_data.validation_data(config)
        record = run_data.data_record(training, validation, left_out)
        require_same_data(record["data"], training, validation, "refuse")
    pairs = (*training[0].pairs, *validation["viper-val"][0].pairs)
    used = {str(path): 1 for pair in pairs for path in pair.files.values()}
    assert len(used) == 2 * 3 * 7
    assert {
        path: count for path, count in calls.items() if Path(path).is_file() and str(tmp_path) in path
    } == used


@needs_symlinks
def test_linked_training_frames_are_recognized_in_the_validation_set(tmp_path: Path) -> None:
    for split in ("train", "val"):
        write_viper(tmp_path, split, "001", [10, 20])
    link = tmp_path / "val" / "img" / "001" / "001_00010.jpg"
    link.unlink()
    link.symlink_to("../../../train/img/001/001_00010.jpg")
    config = DataConfig(train="viper", validation=("viper",), root=str(tmp_path))
    record = run_data.data_record(run_data.training_data(config)[0], *run_data.validation_data(config))
    assert record["data"]["validation"]["viper-val"]["trained_on"] == 1
