"""Optional values have a plain placeholder in the help, and still accept `None`."""

import pytest
import tyro

from semraft.cli import main
from semraft.cli.metavars import plain_metavars


@pytest.mark.parametrize("command", ["evaluate", "predict", "diagnose", "study run", "data check"])
def test_no_placeholder_shows_none(command, capsys):
    with pytest.raises(SystemExit):
        main.run([*command.split(), "--help"])
    help_text = capsys.readouterr().out
    assert "--help" in help_text
    assert "{None" not in help_text


def test_none_is_still_a_value():
    def options(pairs: int | None = 3, size: tuple[int, int] | None = (1, 2)):
        return pairs, size

    def parse(text):
        return tyro.cli(options, args=text.split(), registry=plain_metavars())

    assert parse("--pairs None --size None") == (None, None)
    assert parse("--pairs 5 --size 6 7") == (5, (6, 7))
