import warnings

from semraft import SemraftWarning, notices
from semraft.cli import main
from semraft.cli.messages import show_warning


def speak() -> None:
    """Use each route."""
    notices.inform(f"reading with {notices.option('num_updates')}")
    notices.warn("no texture")


def test_only_a_command_shows_progress_and_names_options(monkeypatch, capsys):
    monkeypatch.setitem(main.COMMANDS, "speak", speak)
    with warnings.catch_warnings():
        warnings.simplefilter("always", SemraftWarning)
        warnings.showwarning = show_warning
        assert main.run(["speak"]) == 0
        assert capsys.readouterr().err.splitlines() == ["reading with --num-updates", "! no texture"]
        warnings.simplefilter("ignore", SemraftWarning)
        speak()
    assert capsys.readouterr().err == ""
    assert notices.option("num_updates") == "num_updates"
