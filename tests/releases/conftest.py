"""The fixtures that let an earlier release write its files."""

import os
import shutil

import pytest

from tests.releases.kinds import KINDS


@pytest.fixture
def written(request, tmp_path_factory):
    """The folder that one commit has filled with one kind of files. All tests share it."""
    # It imports torch, for which the workers of xdist would wait.
    from tests.releases.history import require_commit, run_at_commit

    commit, kind = request.param
    require_commit(commit)
    folder = tmp_path_factory.getbasetemp() / f"{commit}-{kind}"
    if not folder.exists():
        folder.mkdir()
        run_at_commit(commit, KINDS[kind].script, folder, kind)
    return folder


def link_or_copy(source, target):
    """Link the large checkpoints, which semraft replaces and never changes in place."""
    copy = os.link if source.endswith(".pt") else shutil.copy2
    copy(source, target)


@pytest.fixture
def in_a_copy(written, tmp_path, monkeypatch):
    monkeypatch.chdir(shutil.copytree(written, tmp_path / "copy", copy_function=link_or_copy))
