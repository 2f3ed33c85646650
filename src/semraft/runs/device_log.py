"""The file in which a training process tells its study about its device."""

import os
from contextlib import suppress
from pathlib import Path
from typing import TypedDict

from semraft.storage.atomic import append_line
from semraft.storage.records import read_lines

DEVICE_LOG = "SEMRAFT_DEVICE_LOG"
"""The environment variable that names the file. Only a study sets it."""


class DeviceFacts(TypedDict, total=False):
    """What a training process has learned about its device."""

    unusable: str
    """Why the device has failed its trial, which does not depend on the run."""
    failure: str
    """An error of the device during the run, such as a lack of memory. The run may be at fault."""


def log_device(facts: DeviceFacts) -> None:
    """Tell the study that has started this process, if there is one."""
    if path := os.environ.get(DEVICE_LOG):
        with suppress(OSError):  # On a full disk, the run's own error matters more.
            append_line(Path(path), facts)


def read_device_log(path: Path) -> DeviceFacts:
    """Return what the processes of a run have logged so far."""
    facts = DeviceFacts()
    with suppress(OSError):  # The next attempt removes the file.
        for line in read_lines(path, DeviceFacts).records:
            facts.update(line)
    return facts
