"""What an engine and its tasks know of each other."""

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol, runtime_checkable

from semraft.system.engine.worker import Worker, call_here


class SlotFailed(RuntimeError):
    """The device of a task's slot has failed, so the task may succeed in another slot."""


class SlotUnsuitable(RuntimeError):
    """A task cannot use its slot's GPU, for example for lack of memory. Other tasks may be able to."""


class NoSlotLeft(RuntimeError):
    """A task was not started, because every slot is retired or unsuitable for it."""


@dataclass(frozen=True, kw_only=True)
class Slot:
    """The share of a machine that runs one task at a time."""

    environment: Mapping[str, str]
    """The environment variables that name its cores and its GPU."""
    directory: Path
    """The caller's working directory."""
    launcher: Sequence[str] = ()
    """A command to put in front of a task's command."""
    is_stopped: Callable[[], bool] = lambda: False
    """Whether the task should save its state and return. Ray raises a KeyboardInterrupt in it instead."""
    shared: Any = None
    """A large value that all tasks need, which a cluster sends to each node only once."""
    worker: Worker | None = None
    """The slot's process, unless the slot is itself a process, as it is on Ray."""

    @property
    def gpu(self) -> str:
        """The GPU that the local engine has assigned, as a value of CUDA_VISIBLE_DEVICES, or else ""."""
        return self.environment.get("CUDA_VISIBLE_DEVICES", "")

    def call[Result](self, function: Callable[..., Result], *arguments: object) -> Result:
        """Call a function in a process that has the slot's environment and serves its later tasks too."""
        call = call_here if self.worker is None else self.worker.call
        return call(function, arguments, self.environment, self.directory)


@runtime_checkable
class Task(Protocol):
    """Work that keeps its state in files, so that it continues when an engine starts it again."""

    def execute(self, slot: Slot) -> Any:
        """Do the work that remains, and return the result."""


type Submit = Callable[[Task], Future[Any]]
"""A function that queues a task and returns a future of its result."""
type Engine = Callable[[], AbstractContextManager[Submit]]
"""A factory of context managers that run tasks. Leaving the context stops those that are still running."""
