"""The device of a run, whose faults decide whether a study gives the run another GPU."""

from collections.abc import Iterator
from contextlib import contextmanager

import torch

from semraft import runtime
from semraft.config import RunConfig
from semraft.runs.device_log import DeviceFacts, log_device


@contextmanager
def training_device(config: RunConfig) -> Iterator[torch.device]:
    """Choose a run's device, and log its errors in a `with` block for the run's study."""
    try:
        device = runtime.choose_training_device(config.device)
    except (ValueError, RuntimeError) as error:
        log_device(DeviceFacts(unusable=_first_line(error.__cause__ or error)))
        raise
    try:
        yield device
    except Exception as error:
        if runtime.is_device_failure(error):
            log_device(DeviceFacts(failure=_first_line(error)))
        raise


def _first_line(error: BaseException) -> str:
    return str(error).strip().partition("\n")[0] or type(error).__name__
