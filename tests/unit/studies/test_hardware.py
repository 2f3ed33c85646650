"""Without GPUs, a study starts as many runs as its cores and its memory allow."""

import json
from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest
import torch

from semraft.config import changed
from semraft.studies import hardware, run_memory
from semraft.studies.built_in.catalog import STUDIES
from semraft.studies.plan import jobs_of
from semraft.studies.run_memory import estimate_run_bytes
from semraft.studies.study import override
from semraft.system import limits
from semraft.system.notices import SemraftWarning

VIPER = STUDIES["viper"]
V1 = replace(
    VIPER, variants={name: VIPER.variants[name] for name in (VIPER.base, "v1")}, against={}, optional=()
)


@pytest.fixture
def choose(monkeypatch, caplog):
    """A function that returns the number of jobs and their threads on 8 cores with this much memory."""
    caplog.set_level("INFO", "semraft")
    monkeypatch.delenv("OMP_NUM_THREADS", raising=False)
    monkeypatch.setattr(hardware, "usable_cores", lambda: 8)

    def choose(study, memory_gb=None, jobs=None, folder=None):
        if memory_gb:
            monkeypatch.setattr(hardware, "usable_memory", lambda: memory_gb * 1e9)
        engine = hardware.engine(study, jobs=jobs, ray="", launcher=(), folder=folder)
        return engine.args[0], int(engine.args[2]["OMP_NUM_THREADS"])

    return choose


def with_changes(study, **changes):
    return override(study, lambda config: changed(config, **changes))


@pytest.mark.parametrize(("memory_gb", "expected"), [(16, (1, 8)), (32, (2, 4)), (128, (8, 1))])
def test_the_memory_limits_the_runs_and_one_line_says_so(memory_gb, expected, choose, caplog):
    assert choose(VIPER, memory_gb) == expected
    assert ["jobs" in text for text in caplog.messages] == [True] * (expected[0] < 8)


def test_small_runs_use_all_cores_of_a_laptop(choose, caplog):
    assert choose(STUDIES["viper-demo"], 8) == (8, 1)
    assert choose(with_changes(VIPER, optim={"micro_batch": 1}), 32) == (8, 1)
    assert not caplog.messages


def test_jobs_overrides_the_memory(choose, caplog):
    assert choose(VIPER, 4, jobs=4) == (4, 2)
    assert not caplog.messages


def test_a_run_that_may_not_fit_is_started_with_a_remedy(choose):
    with pytest.warns(SemraftWarning, match="micro.batch"):
        assert choose(VIPER, 4) == (1, 8)


def test_the_limit_of_a_container_counts(choose, tmp_path, monkeypatch):
    (tmp_path / "cgroup").write_text("0::/\n", "utf-8")
    (tmp_path / "memory.max").write_text("1500000000\n", "utf-8")
    monkeypatch.setattr(limits, "MEMBERSHIPS", tmp_path / "cgroup")
    monkeypatch.setattr(limits, "GROUPS", tmp_path)
    assert choose(STUDIES["viper-demo"]) == (1, 8)


def test_a_begun_study_keeps_its_threads_however_many_runs_remain(choose, tmp_path):
    assert choose(VIPER, 32, folder=tmp_path) == (2, 4)
    for job in jobs_of(VIPER, tmp_path)[:-1]:
        job.last_checkpoint.parent.mkdir(parents=True)
        job.last_checkpoint.touch()
        (job.run / "environment.json").write_text(json.dumps({"threads": 1}), "utf-8")
    assert choose(VIPER, 32, folder=tmp_path) == (2, 1)
    assert choose(VIPER, 32, jobs=2, folder=tmp_path) == (2, 4)


@pytest.mark.parametrize(("kind", "jobs"), [("cuda", 1), ("xpu", 1), ("mps", 8)])
def test_a_gpu_that_only_torch_knows_gets_one_run(kind, jobs, choose, monkeypatch):
    monkeypatch.setattr(torch.accelerator, "is_available", lambda: True)
    monkeypatch.setattr(torch.accelerator, "current_accelerator", lambda: torch.device(kind))
    assert choose(VIPER, 128)[0] == jobs
    assert choose(with_changes(VIPER, device="cpu"), 128)[0] == 8


@pytest.mark.parametrize(
    ("changes", "measured_gb"),
    [
        ({}, 8.9),  # The 8.2 GB of the manual's step, and an idle process.
        ({"optim": {"batch": 1}}, 2.39),
        ({"optim": {"batch": 1}, "model": {"recompute": "nothing"}}, 2.89),
        ({"optim": {"batch": 2}, "model": {"recompute": "everything"}}, 2.8),
        (
            {
                "optim": {"batch": 2},
                "model": {"arch": "small"},
                "data": {"crop": (160, 416)},
                "num_updates": 6,
            },
            0.99,
        ),
    ],
)
def test_the_estimate_is_near_the_measured_peak(changes, measured_gb):
    """The peaks are the resident memory of `semraft train viper-v1` with these changes, on x86-64."""
    assert estimate_run_bytes(with_changes(V1, **changes)) / 1e9 == pytest.approx(measured_gb, rel=0.25)


@pytest.mark.parametrize(
    ("arch", "recompute", "batch", "num_updates", "measured_gb"),
    [
        ("small", "auto", 4, 12, 2.91),
        ("small", "nothing", 2, 12, 1.97),
        ("small", "everything", 2, 12, 1.33),
        ("large", "auto", 2, 12, 3.23),
        ("sea-raft-s", "auto", 2, 4, 2.49),
    ],
)
def test_the_estimate_knows_the_plain_kernels(arch, recompute, batch, num_updates, measured_gb):
    """The peaks are the resident memory of two steps on synthetic shapes with these settings, on x86-64."""
    size = (256, 512)
    study = with_changes(
        V1,
        model={"arch": arch, "recompute": recompute},
        data={"crop": size, "validation": ("shapes",), "shapes": {"size": size}},
        optim={"batch": batch},
        num_updates=num_updates,
        kernels="plain",
    )
    assert estimate_run_bytes(study) / 1e9 == pytest.approx(measured_gb, rel=0.15)


def test_the_estimate_includes_the_frames_of_the_validation(monkeypatch):
    class Frames:
        name = "viper"

        def __getitem__(self, index):
            return SimpleNamespace(image1=np.broadcast_to(np.uint8(0), (1080, 1920, 3)))

    monkeypatch.setattr(run_memory, "validation_data", lambda data: ({"val": (Frames(), (0,))}, []))
    study = with_changes(V1, optim={"batch": 1}, data={"crop": (96, 192)}, num_updates=2)
    assert estimate_run_bytes(study) / 1e9 == pytest.approx(2.0, rel=0.25)
    assert estimate_run_bytes(with_changes(study, kernels="plain")) > 5.6e9  # The correlation volume.
