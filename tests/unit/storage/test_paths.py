"""Stored paths and file names are the same on every system. `ntpath` applies Windows' rules on any."""

import ntpath
from pathlib import PureWindowsPath
from types import SimpleNamespace
from urllib.parse import unquote

import pytest
from hypothesis import given
from hypothesis import strategies as st

from semraft.storage import paths
from semraft.storage.paths import portable_name
from tests.systems import needs_symlinks


@pytest.fixture
def on_windows(monkeypatch):
    monkeypatch.setattr(paths, "os", SimpleNamespace(path=ntpath, sep="\\", pardir="..", fspath=str))


@pytest.mark.usefixtures("on_windows")
@pytest.mark.parametrize(
    ("path", "start", "expected"),
    [
        (r"C:\data\cam\left\1.png", r"C:\data", "cam/left/1.png"),
        (r"C:\data\1.png", r"c:\my tables", "../data/1.png"),
        (r"D:\data\1.png", r"C:\tables", "D:/data/1.png"),
    ],
)
def test_a_relative_path_has_slashes_and_is_absolute_on_another_drive(path, start, expected):
    assert paths.relative_path(path, paths.Path(start)) == expected


def test_paths_are_named_below_their_common_folder(tmp_path):
    files = [tmp_path / "a" / "x" / "1.mp4", tmp_path / "a" / "y" / "1.mp4"]
    names = paths.below_common_folder(files, [file.parent for file in files])
    assert [name.as_posix() for name in names] == ["x/1.mp4", "y/1.mp4"]


@pytest.mark.usefixtures("on_windows")
def test_each_of_two_drives_counts_as_a_folder():
    files = [PureWindowsPath(r"C:\a\1.mp4"), PureWindowsPath(r"D:\a\1.mp4")]
    names = paths.below_common_folder(files, [file.parent for file in files])
    assert [name.as_posix() for name in names] == ["C/a/1.mp4", "D/a/1.mp4"]


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("Straße 1.png", "Straße 1.png"),
        ("console.png", "console.png"),
        ("12:30.png", "12%3A30.png"),
        ("a\\b?.png", "a%5Cb%3F.png"),
        ("Aux.png", "%41ux.png"),
        ("com1", "%63om1"),
        ("etc.", "etc%2E"),
    ],
)
def test_only_names_that_a_system_rejects_are_escaped(name, expected):
    assert portable_name(name) == expected


@given(st.text('a%3A:"*. \n', min_size=1))
def test_two_names_never_get_the_same_portable_name(name):
    assert unquote(portable_name(name)) == name


@needs_symlinks
@pytest.mark.parametrize(
    ("path", "start", "expected"),
    [
        ("own/1.png", "scratch/tables", "../../../own/1.png"),
        ("scratch/../1.png", "own", "../disk/1.png"),
        ("scratch/1.png", "scratch/tables", "../1.png"),
        ("scratch/1.png", "own", "../scratch/1.png"),
        ("scratch/1.png", ".", "scratch/1.png"),
    ],
)
def test_a_symbolic_link_is_resolved_only_if_the_path_would_break(path, start, expected, tmp_path):
    (tmp_path / "disk" / "deep").mkdir(parents=True)
    (tmp_path / "scratch").symlink_to(tmp_path / "disk" / "deep")
    (tmp_path / "own").mkdir()
    (tmp_path / "own" / "1.png").symlink_to(tmp_path / "blob")
    assert paths.relative_path(tmp_path / path, tmp_path / start) == expected
