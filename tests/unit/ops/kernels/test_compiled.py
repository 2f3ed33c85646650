"""The kernels' decorators, and their cache when the package and home folders are not writable."""

import math
import os
from pathlib import Path

import numba
import pytest
from numba.core import caching

from semraft.ops.kernels import cache_files, compiled
from semraft.system import IS_WINDOWS


def _nothing_is_writable(monkeypatch: pytest.MonkeyPatch, temporary: Path) -> None:
    """Simulate a container's user without changing permissions, which would not stop root."""
    makedirs = os.makedirs

    def refused(path: str, *arguments: object, **options: object) -> None:
        if not Path(path).is_relative_to(temporary):
            raise OSError(30, "Read-only file system", path)
        makedirs(path, exist_ok=True)

    monkeypatch.setattr(caching.os, "makedirs", refused)
    monkeypatch.setattr(cache_files.tempfile, "gettempdir", lambda: str(temporary))
    monkeypatch.setenv("NUMBA_CACHE_DIR", "")
    numba.config.reload_config()


@pytest.mark.usefixtures("as_command")
def test_loops_are_kept_in_a_temporary_folder(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Numba fails with "cannot locate caching folder" when no cache folder is writable."""
    with monkeypatch.context() as patch:
        _nothing_is_writable(patch, tmp_path)
        compiled.require_cache()
        compiled.require_cache()
        numba.njit(cache=True)(_nothing_is_writable)
        (folder,) = tmp_path.glob("semraft-*" if IS_WINDOWS else f"semraft-{os.getuid()}")
        assert os.environ["NUMBA_CACHE_DIR"] == str(folder)
        assert capsys.readouterr().err.count("NUMBA_CACHE_DIR") == 1
    numba.config.reload_config()


@pytest.mark.skipif(IS_WINDOWS, reason="needs the owners and modes of POSIX files")
def test_code_is_not_loaded_from_a_folder_that_others_can_write(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Another user could otherwise put code into the cache that semraft would run."""
    (tmp_path / f"semraft-{os.getuid()}").mkdir(mode=0o777)
    (tmp_path / f"semraft-{os.getuid()}").chmod(0o777)
    with monkeypatch.context() as patch:
        _nothing_is_writable(patch, tmp_path)
        with pytest.warns(UserWarning, match="NUMBA_CACHE_DIR"):
            compiled.require_cache()
        folder = Path(os.environ["NUMBA_CACHE_DIR"])
    numba.config.reload_config()
    assert folder.name != f"semraft-{os.getuid()}"
    assert folder.stat().st_mode & 0o077 == 0


def _divide(one, other):
    return one / other


def test_only_checked_kernels_raise_on_a_division_by_zero(monkeypatch, tmp_path):
    monkeypatch.setattr(numba.config, "CACHE_DIR", str(tmp_path))
    assert compiled.kernel(_divide)(1.0, 0.0) == math.inf
    with pytest.raises(ZeroDivisionError):
        compiled.checked_kernel(_divide)(1, 0)  # Another signature, because the cache ignores the options.
