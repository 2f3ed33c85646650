"""The second process of `semraft demo`, which works ahead while the first one predicts the drive.

It only saves time. The demo does whatever this process has left undone, and then reports any error itself.
"""

import io
import tempfile
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager, redirect_stderr, redirect_stdout, suppress
from pathlib import Path

from semraft.config import RunConfig, changed
from semraft.system.engine.worker import Worker, start_early
from semraft.system.limits import usable_cores

POLL_S = 0.2
"""The length of one wait. On Windows, Ctrl-C cannot interrupt it."""


@contextmanager
def working_ahead(write_data: Callable[[], None], config: RunConfig) -> Iterator[None]:
    """Let a spare core write the data and compile the kernels of a run during a `with` block.

    The end of the block waits for that work, and an exception stops it.
    """
    if usable_cores() < 2:
        yield
        return
    worker = Worker()
    with start_early(1, "semraft.training.loop"), ThreadPoolExecutor(1) as thread:
        try:
            work = thread.submit(worker.call, _work_ahead, (write_data, config), {}, Path.cwd())
            yield
            while not work.done():
                wait([work], POLL_S)
        finally:
            worker.interrupt()
            worker.join()


def _work_ahead(write_data: Callable[[], None], config: RunConfig) -> None:
    import cv2
    import torch

    from semraft.drive.scene.cars.fit import compile_fit

    torch.set_num_threads(1)
    cv2.setNumThreads(1)
    with redirect_stdout(io.StringIO()), redirect_stderr(io.StringIO()), suppress(Exception):
        # The drive needs these kernels later. Meanwhile it compiles the renderer, which the data needs.
        _predict_once()
        compile_fit()
        write_data()
        _train_once(config)


def _predict_once() -> None:
    import numpy as np

    from semraft.inference import load, predict

    image = np.full((128, 256, 3), 128, np.uint8)
    predict(load(device="cpu"), image, image, num_updates=2, finish="none")


def _train_once(config: RunConfig) -> None:
    """Compile the kernels of a step and of a validation, which each of the first runs would do otherwise."""
    from semraft.training.loop import train

    with tempfile.TemporaryDirectory() as folder:
        train(
            changed(config, device="cpu", optim={"steps": 1}, data={"validation_pairs": 1, "workers": 0}),
            folder,
        )
