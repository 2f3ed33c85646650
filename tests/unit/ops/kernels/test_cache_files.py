"""A cache never gives wrong code, and one that is full or corrupt does not stop a kernel."""

import errno
import os
from pathlib import Path

import numba
import pytest
from numba.core import caching

from semraft.ops.kernels import cache_files, compiled
from semraft.ops.kernels.cache_files import require_triton_cache
from semraft.ops.kernels.cpu.segments_numba import first_pixels
from semraft.system.notices import SemraftWarning
from tests.systems import limit_files


@pytest.mark.parametrize("other", [("float32", "avx2", "source"), ("int64", "avx512", "source")])
def test_a_rival_that_has_read_the_empty_index_writes_another_file(other, tmp_path):
    kind = type(first_pixels._cache._cache_file)
    first, rival = (kind(str(tmp_path), "kernel", 0) for _ in range(2))
    rival._load_index = dict
    rival._save_index = lambda _: None
    key = "float32", "avx512", "source"
    first.save(key, "first code")
    rival.save(other, "other code")
    assert first.load(key) == "first code"


def test_a_failed_write_does_not_revive_the_code_of_an_earlier_source(tmp_path):
    key = "float32", "avx2", "bytecode"
    before, failing, after = (
        cache_files.KeyedCacheFile(str(tmp_path), "kernel", stamp) for stamp in (0, 1, 1)
    )
    before.save(key, "earlier code")
    failing._save_data = refuse
    with pytest.raises(OSError, match=os.strerror(errno.ENOSPC)):
        failing.save(key, "edited code")
    assert after.load(key) is None
    after.save(key, "edited code")
    assert after.load(key) == "edited code"
    assert len(list(tmp_path.glob("*.nbc"))) == 1


def double(number):
    return 2 * number


def negate(number):
    return -number


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.setattr(numba.config, "CACHE_DIR", str(tmp_path))
    monkeypatch.setattr(cache_files, "_reported", set(), raising=False)
    return tmp_path


def assert_one_notice(folder):
    """Run two kernels as a new process does, and check that one notice names the folder."""
    with pytest.warns(SemraftWarning) as notices:
        assert [compiled.kernel(func)(3) for func in (double, negate)] == [6, -3]
    (notice,) = notices
    assert str(folder) in str(notice.message)


def refuse(*arguments):
    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


def test_a_full_cache_is_named_once(folder):
    with limit_files(500):
        assert_one_notice(folder)


def test_a_cache_that_takes_no_further_file_is_skipped(folder, monkeypatch):
    kernel = compiled.kernel(double)
    monkeypatch.setattr(caching._CacheLocator, "ensure_cache_path", refuse)
    with pytest.warns(SemraftWarning, match="NUMBA_CACHE_DIR"):
        assert kernel(3) == 6


def test_kernels_run_without_any_writable_folder(folder, monkeypatch):
    monkeypatch.setattr(caching._CacheLocator, "ensure_cache_path", refuse)
    monkeypatch.setattr(cache_files, "own_temporary_folder", refuse, raising=False)
    compiled.require_cache()
    assert_one_notice(Path(__file__).parent)


@pytest.mark.parametrize(
    ("pattern", "damage"),
    [
        ("*.nbi", lambda content: b""),
        ("*.nbi", lambda content: content[:-40]),
        ("*.nbc", lambda content: content[: len(content) // 2]),
        ("*.nbc", lambda content: content[:200] + bytes(200) + content[400:]),
    ],
    ids=["empty index", "truncated index", "truncated code", "zeros in the code"],
)
def test_a_corrupt_cache_is_named_once_and_replaced(pattern, damage, folder):
    for func in (double, negate):
        compiled.kernel(func)(3)
    for file in folder.rglob(pattern):
        file.write_bytes(damage(file.read_bytes()))
    assert_one_notice(folder)
    reloaded = compiled.kernel(double)
    assert reloaded(3) == 6
    assert reloaded.stats.cache_hits


def test_triton_leaves_a_full_cache(tmp_path, monkeypatch):
    monkeypatch.setattr(cache_files.tempfile, "gettempdir", lambda: str(tmp_path))
    monkeypatch.setenv("TRITON_CACHE_DIR", str(tmp_path / "home"))
    with limit_files(500), pytest.warns(SemraftWarning, match="home"):
        require_triton_cache()
    assert Path(os.environ["TRITON_CACHE_DIR"]).parent.parent == tmp_path
