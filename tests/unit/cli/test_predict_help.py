"""`semraft predict --help` starts with examples, and `--help-all` has every option."""

import inspect
import re

import pytest
import tyro

from semraft.cli.completion import words_of
from semraft.cli.main import run
from semraft.cli.predict_command import predict


def help_text(flag, capsys):
    with pytest.raises(SystemExit) as ended:
        run(["predict", flag])
    assert ended.value.code == 0
    return capsys.readouterr().out


def test_the_help_is_wrapped_and_starts_with_valid_examples(capsys):
    def parsed(*inputs, **options):
        return options

    text = help_text("--help", capsys)
    assert max(map(len, text.splitlines())) <= 80
    parsed.__signature__, parsed.__annotations__ = inspect.signature(predict), predict.__annotations__
    examples = re.findall(r"^  semraft predict (.*)", text.partition("\n  --")[0], re.MULTILINE)
    assert len(examples) >= 2
    for example in examples:
        options = tyro.cli(parsed, args=example.split())
        assert options["out"] or options["overlay"]


def test_the_full_help_describes_every_option_with_at_most_one_default(capsys):
    entries = re.findall(r"^  --(?:no-)?(\S+)(.*(?:\n   .*)*)", help_text("--help-all", capsys), re.MULTILINE)
    assert sorted(f"--{name}" for name, _ in entries) == sorted(words_of("predict", predict))
    for name, about in entries:
        assert about.endswith("."), name
        assert about.lower().count("default:") <= 1, name
