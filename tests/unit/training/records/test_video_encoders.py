"""A run with compression needs an encoder, records it, and resumes exactly."""

import json
from pathlib import Path

import av
import pytest
import torch

from semraft.config import changed
from semraft.data.compression import choose_encoder
from semraft.system.notices import SemraftWarning
from semraft.training import loop
from semraft.training.request import RunRequest
from tests.unit.training.tiny_run import CONFIG, Killed, last, two_batches

pytestmark = pytest.mark.extended
COMPRESSED = changed(CONFIG, data={"augment": {"compression_probability": 1.0}})


def train_two_steps(run: Path) -> None:
    with pytest.raises(Killed):
        loop.train(RunRequest(COMPRESSED, run, open_batches=two_batches))


def read_environment(run: Path) -> dict:
    return json.loads((run / "environment.json").read_text("utf-8"))


@pytest.mark.slow
def test_a_run_resumes_exactly_and_records_its_encoder_once(tmp_path):
    whole, resumed = tmp_path / "whole", tmp_path / "resumed"
    loop.train(RunRequest(COMPRESSED, whole))
    train_two_steps(resumed)
    loop.train(RunRequest(COMPRESSED, resumed, resume=True))
    torch.testing.assert_close(last(resumed)["model"], last(whole)["model"], rtol=0, atol=0)
    (encoder,) = read_environment(resumed)["video_encoders"]
    assert encoder == {"after_step": 0, "name": f"{choose_encoder()} (PyAV {av.__version__})"}


@pytest.mark.skipif(not {"libx264", "libvpx-vp9"} <= av.codecs_available, reason="PyAV has one encoder")
def test_a_resume_with_another_encoder_is_reported_and_recorded(tmp_path, monkeypatch):
    run = tmp_path / "run"
    train_two_steps(run)
    monkeypatch.setattr(av, "codecs_available", {"libvpx-vp9", "vp9"})
    with pytest.warns(SemraftWarning, match="libx264.*libvpx-vp9.*step 2"):
        loop.train(RunRequest(COMPRESSED, run, resume=True))
    environment = read_environment(run)
    assert [encoder["after_step"] for encoder in environment["video_encoders"]] == [0, 2]
    assert sum("libvpx-vp9" in warning for warning in environment["warnings"]) == 1


def test_a_missing_encoder_stops_a_run_before_it_writes_anything(tmp_path, monkeypatch):
    monkeypatch.setattr(av, "codecs_available", set())
    rarely = changed(CONFIG, data={"augment_by_dataset": ("world:compression-probability=1e-9",)})
    with pytest.raises(ValueError, match="libx264"):
        loop.train(RunRequest(rarely, tmp_path / "run"))
    assert not (tmp_path / "run").exists()
    loop.train(RunRequest(CONFIG, tmp_path / "run"))
    assert "video_encoders" not in read_environment(tmp_path / "run")
