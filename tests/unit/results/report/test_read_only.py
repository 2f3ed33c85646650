"""Other people's studies and runs get their report and their diagnosis, although nothing is stored there."""

import errno
import json
import os

import pytest

from semraft.cli import main
from semraft.results.analysis import summary
from semraft.storage import output_places
from tests.unit.results.analysis.fake_runs import make_study
from tests.unit.results.diagnosis.made_runs import pulse, write_run


def refusing(code):
    """Return a function that fails like a read-only folder. Permissions would not stop the user root."""

    def refuse(*_, **__):
        raise OSError(code, os.strerror(code))

    return refuse


@pytest.mark.extended
@pytest.mark.parametrize(("code", "exit_code"), [(errno.EACCES, 0), (errno.EROFS, 0), (errno.ENOSPC, 1)])
def test_a_study_gets_its_page_elsewhere(code, exit_code, tmp_path, monkeypatch, capsys):
    study = make_study(tmp_path, {"base": [0], "other": [-0.5]}, scenes=2)
    monkeypatch.setattr(summary, "write_text", refusing(code))
    assert main.run(["report", str(study), "--out", str(tmp_path / "mine.html")]) == exit_code
    if not exit_code:
        assert ">1.500</data>" in (tmp_path / "mine.html").read_text("utf-8")
        assert "summary.json" in capsys.readouterr().err


def test_runs_are_diagnosed_without_their_pages(tmp_path, monkeypatch, capsys):
    runs = [write_run(tmp_path / name, pulses=pulse()) for name in ("first", "second")]
    monkeypatch.setattr(output_places, "TemporaryFile", refusing(errno.EACCES))
    assert main.run(["diagnose", str(runs[0])]) == 0
    printed = capsys.readouterr()
    assert "healthy" in printed.out
    assert "--out" in printed.err
    assert main.run(["diagnose", str(tmp_path), "--json"]) == 0
    assert [entry["page"] for entry in json.loads(capsys.readouterr().out)["runs"]] == [None, None]
    assert not list(tmp_path.rglob("*.html"))
