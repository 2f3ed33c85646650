"""The output files of earlier releases are recognized and never lost. No record lists those of 0.20.0."""

from pathlib import Path

import pytest

from semraft.storage.output_folder import EARLIER
from tests.releases.archives import unpack
from tests.releases.write_outputs import OUTPUTS, write_output

pytestmark = [pytest.mark.extended, pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")]

SEALED = ("look.png", "page.html", "table.md", "flow.mp4")
"""The files whose comment proves their content and their input."""


@pytest.fixture(autouse=True, params=["0.20.0", "0.21.0", "0.22.0", "0.23.0"])
def release(request, tmp_path, monkeypatch):
    """Work in a release's fixture."""
    unpack(f"{request.param}-outputs", tmp_path)
    monkeypatch.chdir(tmp_path)
    return request.param


@pytest.fixture
def proven(release):
    """The files whose content and input the release has recorded."""
    return SEALED if release == "0.20.0" else tuple(OUTPUTS)


def is_kept(content):
    return any(path.is_file() and path.read_bytes() == content for path in Path().rglob("*"))


@pytest.mark.parametrize("name", OUTPUTS)
def test_the_same_command_replaces_the_file(name, release):
    options = ["--restart"] if name == "flow.mp4" else []  # The method has changed.
    content = Path(name).read_bytes()
    assert write_output(name, *options) == 0
    if release in ("0.20.0", "0.21.0"):  # They have not recorded the options.
        assert options or is_kept(content)
    else:
        assert not Path(EARLIER).exists()
    earlier = sorted(Path(EARLIER).rglob("*"))
    assert write_output(name) == 0
    assert sorted(Path(EARLIER).rglob("*")) == earlier


@pytest.mark.parametrize("name", OUTPUTS)
def test_an_edit_is_never_lost(name, proven):
    content = Path(name).read_bytes()
    at = content.rfind(b"1", 0, len(content) - 200) if name == "scores.json" else content.rfind(b"1")
    at = at if at >= 0 else len(content) // 2
    Path(name).write_bytes(edited := content[:at] + b"7" + content[at + 1 :])
    assert write_output(name) == (2 if name in (*proven, "camera.yaml") else 0)
    assert is_kept(edited)


@pytest.mark.parametrize("name", OUTPUTS)
def test_the_result_of_another_input_is_never_lost(name, proven):
    content = Path(name).read_bytes()
    assert write_output(name, other_input=True) == (2 if name in (*proven, "scores.json") else 0)
    assert is_kept(content)
