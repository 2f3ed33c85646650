import pytest

from semraft import SemraftWarning
from semraft.cli import main
from semraft.system import notices


def speak() -> None:
    """Use each route."""
    notices.inform(f"reading with {notices.option('data.small_frames', 'enlarge')}")
    notices.warn("no texture")


def test_only_a_command_shows_progress_and_names_options(monkeypatch, capsys):
    monkeypatch.setitem(main.COMMANDS, "speak", speak)
    assert main.run(["speak"]) == 0
    assert capsys.readouterr().err.splitlines() == [
        "reading with --data.small-frames enlarge",
        "! no texture",
    ]
    with pytest.warns(SemraftWarning, match="no texture"):
        speak()
    assert capsys.readouterr().err == ""
    assert notices.option("data.small_frames", "enlarge") == "data.small_frames='enlarge'"
