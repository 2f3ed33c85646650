"""The output files of release 0.20.0, which no record lists, are recognized and never lost."""

from pathlib import Path

import pytest

from semraft.storage.output_folder import EARLIER
from tests.releases.archives import unpack
from tests.releases.write_outputs import OUTPUTS, write_output

pytestmark = [pytest.mark.extended, pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")]

SEALED = ("look.png", "page.html", "table.md", "flow.mp4")
"""The files whose comment proves their content and their input."""


@pytest.fixture(autouse=True)
def in_fixture(tmp_path, monkeypatch):
    unpack("0.20.0-outputs", tmp_path)
    monkeypatch.chdir(tmp_path)


def is_kept(content):
    return any(path.is_file() and path.read_bytes() == content for path in Path().rglob("*"))


@pytest.mark.parametrize("name", OUTPUTS)
def test_the_same_command_replaces_the_file(name):
    options = ["--restart"] if name == "flow.mp4" else []  # The method has changed.
    assert [write_output(name, *options), write_output(name)] == [0, 0]
    assert [path.name for path in Path(EARLIER).glob("*")] == ([] if name in SEALED else [name])


@pytest.mark.parametrize("name", OUTPUTS)
def test_an_edit_is_never_lost(name):
    content = Path(name).read_bytes()
    at = content.rindex(b"1", 0, len(content) - 200) if name == "scores.json" else content.rindex(b"1")
    Path(name).write_bytes(edited := content[:at] + b"7" + content[at + 1 :])
    assert write_output(name) == (2 if name in (*SEALED, "camera.yaml") else 0)
    assert is_kept(edited)


@pytest.mark.parametrize("name", OUTPUTS)
def test_the_result_of_another_input_is_never_lost(name):
    content = Path(name).read_bytes()
    assert write_output(name, other_input=True) == (2 if name in (*SEALED, "scores.json") else 0)
    assert is_kept(content)
