"""The libraries have one thread inside their limits."""

import cv2
from threadpoolctl import ThreadpoolController

from semraft.system.thread_limits import one_blas_thread, one_opencv_thread


def test_the_libraries_have_one_thread_inside_their_limits():
    blas = ThreadpoolController().select(threading_layer="pthreads")
    with blas.limit(limits=2), one_blas_thread(), one_opencv_thread():
        assert {cv2.getNumThreads(), *(library["num_threads"] for library in blas.info())} == {1}
