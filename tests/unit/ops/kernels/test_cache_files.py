"""Processes that save a kernel at once do not load each other's code."""

import pytest

from semraft.ops.kernels.cpu.segments_numba import first_pixels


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
