"""Limits on the threads of OpenCV and BLAS. Each library has one number for the whole process."""

from collections.abc import Iterator

import cv2
from threadpoolctl import ThreadpoolController  # type: ignore[import-untyped]

from semraft.system.shared_state import shared_setting


@shared_setting
def one_opencv_thread() -> Iterator[None]:
    """Let OpenCV work only in the threads that call it."""
    threads = cv2.getNumThreads()
    if threads == 1:
        yield
        return
    cv2.setNumThreads(0)  # With the value 1, a forked OpenCV would wait forever for its parent's threads.
    yield
    cv2.setNumThreads(threads)


@shared_setting
def one_blas_thread() -> Iterator[None]:
    """Let BLAS work only in the threads that call it."""
    blas = ThreadpoolController().select(user_api="blas")
    # OpenMP has a number for each thread, which torch sets and which no other thread could restore.
    files = [library["filepath"] for library in blas.info() if library.get("threading_layer") != "openmp"]
    with blas.select(filepath=files).limit(limits=1):
        yield
