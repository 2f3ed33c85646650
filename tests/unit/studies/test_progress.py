"""A study's progress says when it is validating, because its steps then stand still."""

from concurrent.futures import Future
from contextlib import ExitStack, nullcontext
from dataclasses import replace

import pytest

from semraft.runs.device_log import DEVICE_LOG, logging_validation, read_device_log
from semraft.studies import progress, runner
from semraft.studies.job import device_log_of
from semraft.training import session
from semraft.training.loop import train
from tests.unit.studies.fake_study import STUDY
from tests.unit.training.tiny_run import CONFIG


def test_the_bar_names_each_validation_while_it_lasts(tmp_path, monkeypatch, capsys):
    job, *_ = runner.prepare(STUDY, tmp_path)
    initial = replace(job, study=tmp_path / "initial", steps=0)
    monkeypatch.setenv(DEVICE_LOG, str(device_log_of(job)))
    validation = ExitStack()
    events = [
        lambda: futures[0].set_result(0),
        lambda: validation.enter_context(logging_validation(is_main=True)),
        validation.close,
        lambda: futures[1].set_result(0),
    ]
    futures = []
    states = []

    def submit(task):
        futures.append(Future())
        return futures[-1]

    def wait(*_):
        states.append(capsys.readouterr().err.rpartition("\r")[2].partition("validating ")[2].rstrip("] \n"))
        events.pop(0)()

    monkeypatch.setattr("semraft.studies.job_queue.wait", wait)
    assert progress.run_jobs([initial, job], "base", lambda: nullcontext(submit)) == {}
    assert states[0] == "the initial weights"
    assert states[1:] == ["", job.name, ""]
    assert "validating" not in capsys.readouterr().err


@pytest.mark.extended
def test_a_run_tells_its_study_when_it_validates(tmp_path, monkeypatch):
    monkeypatch.setenv(DEVICE_LOG, str(tmp_path / "log"))
    states = []
    validate = session.validate

    def watched(*arguments):
        states.append(read_device_log(tmp_path / "log").get("is_validating"))
        return validate(*arguments)

    monkeypatch.setattr(session, "validate", watched)
    train(CONFIG, tmp_path / "run")
    assert [*states, read_device_log(tmp_path / "log")["is_validating"]] == [True, False]
