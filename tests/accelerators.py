"""Hides the machine's accelerators, so that the tests give the same results beside any GPU."""

import os
import warnings
from collections.abc import Iterator
from contextlib import contextmanager
from functools import wraps

import pytest

HIDING = {"CUDA_VISIBLE_DEVICES": "", "ONEAPI_DEVICE_SELECTOR": "*:cpu"}
"""The variables that hide the GPUs of NVIDIA, AMD and Intel, also from subprocesses. A Mac has none."""
USERS_VARIABLES = {name: os.environ.get(name) for name in HIDING}


def has_cuda() -> bool:
    """Return whether torch can use CUDA, without the warning that it gives once about an old driver."""
    import torch

    with warnings.catch_warnings(action="ignore"):
        return torch.cuda.is_available()


@contextmanager
def hiding_accelerators() -> Iterator[None]:
    """Make torch see only the CPU. A test may still simulate an accelerator."""
    import torch

    with pytest.MonkeyPatch.context() as patch:
        for name, value in HIDING.items():
            patch.setenv(name, value)
        # CUDA reads its variable only once, which may have happened while the tests were collected.
        if has_cuda() or torch.accelerator.is_available():
            for module, name, answer in (
                (torch.cuda, "is_available", False),
                (torch.cuda, "device_count", 0),
                (torch.accelerator, "is_available", False),
                (torch.accelerator, "device_count", 0),
                (torch.accelerator, "current_accelerator", None),
            ):
                # torch.compile recognizes these functions by their names.
                replacement = wraps(getattr(module, name))(lambda *_, answer=answer, **__: answer)
                patch.setattr(module, name, replacement)
        yield


@contextmanager
def showing_accelerators() -> Iterator[None]:
    """Let the processes that start in a block see the GPUs. Their tests need the marker `gpu`."""
    with pytest.MonkeyPatch.context() as patch:
        for name, value in USERS_VARIABLES.items():
            if value is None:
                patch.delenv(name, raising=False)
            else:
                patch.setenv(name, value)
        yield
