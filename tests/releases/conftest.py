"""The fixtures that let an earlier release write its files."""

import os
import shutil

import pytest

WRITERS = {
    "training": "write_files.py",
    "labels": "write_files.py",
    "prediction": "write_files.py",
    "classes": "write_classes.py",
    "graph": "write_classes.py",
    "objects": "write_objects.py",
    "checksums": "write_checksums.py",
    "requests": "write_requests.py",
    "histories": "write_histories.py",
    "cars": "write_cars.py",
    "edits": "write_edits.py",
    "scales": "write_scales.py",
    "references": "write_references.py",
    "streams": "write_streams.py",
    "lenses": "write_lenses.py",
}
"""The script that writes each kind of files."""


@pytest.fixture
def written(request, tmp_path_factory):
    """The folder that one commit has filled with one kind of files. All tests share it."""
    # It imports semraft, which must come after the type checks of `first_calls`.
    from tests.releases.history import require_commit, run_at_commit

    commit, kind = request.param
    require_commit(commit)
    folder = tmp_path_factory.getbasetemp() / f"{commit}-{kind}"
    if not folder.exists():
        folder.mkdir()
        run_at_commit(commit, WRITERS[kind], folder, kind)
    return folder


def link_or_copy(source, target):
    """Link the large checkpoints, which semraft replaces and never changes in place."""
    copy = os.link if source.endswith(".pt") else shutil.copy2
    copy(source, target)


@pytest.fixture
def in_a_copy(written, tmp_path, monkeypatch):
    monkeypatch.chdir(shutil.copytree(written, tmp_path / "copy", copy_function=link_or_copy))
