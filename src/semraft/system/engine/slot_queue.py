"""The tasks that wait for a slot of this machine, and the slots that can still take them."""

import threading
from bisect import insort
from collections.abc import Sequence
from concurrent.futures import Future
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from semraft.system.engine.tasks import NoSlotLeft, Slot, Task


@dataclass(frozen=True, slots=True)
class _Record:
    """What is known of a task from all times that it was submitted."""

    task: Task
    place: int
    unsuitable_gpus: set[str] = field(default_factory=set)


class Assignment(NamedTuple):
    """A task with the slot to run it in, and the future of its result."""

    task: Task
    slot: Slot
    future: Future[Any]


class SlotQueue:
    """Gives each free slot the first task that it suits. A task that is submitted again keeps its place.

    Args:
        spares: Slots that are used only for a task that no other free slot suits.
    """

    def __init__(self, slots: Sequence[Slot], spares: Sequence[Slot]) -> None:
        self._working = [*slots, *spares]
        self._free = list(self._working)
        self._spares = spares
        self._records: dict[int, _Record] = {}
        self._waiting: list[tuple[_Record, Future[Any]]] = []
        self._is_closed = False
        self._changed = threading.Condition()

    def submit(self, task: Task) -> Future[Any]:
        """Queue a task, and return the future of its result."""
        future: Future[Any] = Future()
        with self._changed:
            record = self._records.setdefault(id(task), _Record(task, len(self._records)))
            if not self._reject_without_slot(record, future):
                insort(self._waiting, (record, future), key=lambda entry: entry[0].place)
                self._changed.notify_all()
        return future

    def take(self) -> Assignment | None:
        """Wait for a task that a free slot suits. Return None once the queue is closed and empty."""
        with self._changed:
            while self._waiting or not self._is_closed:
                for index, (record, future) in enumerate(self._waiting):
                    if slots := [slot for slot in self._free if slot.gpu not in record.unsuitable_gpus]:
                        slot = min(slots, key=lambda slot: slot in self._spares)
                        self._free.remove(slot)
                        del self._waiting[index]
                        return Assignment(record.task, slot, future)
                self._changed.wait()
        return None

    def release(self, slot: Slot, unsuitable_for: Task | None = None) -> None:
        """Make a slot available again. The task `unsuitable_for` never gets its GPU again."""
        with self._changed:
            if unsuitable_for is not None:
                self._records[id(unsuitable_for)].unsuitable_gpus.add(slot.gpu)
            self._free.append(slot)
            self._changed.notify_all()

    def retire(self, slot: Slot) -> None:
        """Give a slot no further task."""
        with self._changed:
            self._working.remove(slot)
            self._waiting = [entry for entry in self._waiting if not self._reject_without_slot(*entry)]
            self._changed.notify_all()

    def close(self) -> None:
        """State that no further task will be submitted."""
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()

    def _reject_without_slot(self, record: _Record, future: Future[Any]) -> bool:
        """Fail a task if no slot can ever take it, and return whether that is the case."""
        if any(slot.gpu not in record.unsuitable_gpus for slot in self._working):
            return False
        if future.set_running_or_notify_cancel():
            future.set_exception(NoSlotLeft("the devices of all processes have failed"))
        return True
