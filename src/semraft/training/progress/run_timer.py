"""Timing of a run's activities, and the warning that it waits for its data."""

import math
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import torch

from semraft import runtime
from semraft.data import MADE
from semraft.data.loader import TimedBatch
from semraft.runs.times import ACTIVITIES, Activity, read_times, shares_pct, write_times
from semraft.sample import FlowDataset
from semraft.system.notices import option, warn

MAX_WAITING_PCT = 20.0
"""A run that waits for its data for more than this share of its time gets a warning."""
MIN_WAITING_S = 3.0
"""A shorter wait in all is not worth a remedy."""
SETTLED_S = 120.0
"""The time after which the share is first checked, unless the run ends earlier."""


@dataclass(kw_only=True, slots=True)
class Feeding:
    """How a run loads its data, and what that has cost so far."""

    datasets: Sequence[FlowDataset]
    workers: int
    device: torch.device
    cpu_s: float = 0.0
    blocked_s: float = 0.0

    def count(self, batch: object) -> None:
        """Add the cost of a batch, if its loader has measured it."""
        if isinstance(batch, TimedBatch):
            self.cpu_s += batch.cost.cpu_s
            self.blocked_s += batch.cost.blocked_s

    def remedy(self) -> str:
        """Return the cause of the waiting and what helps against it, or "" if nothing is idle meanwhile."""
        stored = [dataset for dataset in self.datasets if dataset.name not in MADE]
        if not stored and not self.workers and self.device.type == "cpu":
            return ""  # Rendering is part of the work of the cores that train.
        more_workers = f"raise {option('data.workers')} from {self.workers}"
        local_disk = "copy the data to a local disk"
        if stored and self.blocked_s > self.cpu_s:
            return f"Loading mostly waits for the files: {local_disk}, or {more_workers}"
        cores = runtime.own_cores()
        remedies = [more_workers if self.workers < cores - 1 else f"give the run more cores than {cores}"]
        if any(dataset.origin is None for dataset in stored):
            remedies.append("train on a pack (`semraft data pack`)")
        if stored and (math.isnan(self.blocked_s) or not self.cpu_s):
            return f"If the cores are busy, {', or '.join(remedies)}. Otherwise, {local_disk}"
        return f"Loading is limited by the CPU: {', or '.join(remedies)}"


class RunTimer:
    """Divides the time of the training thread among its activities. Unmarked time belongs to the steps.

    Only a timer with a `run` writes times.json and warns.
    """

    def __init__(
        self,
        run: Path | None = None,
        feeding: Feeding | None = None,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self.seconds: dict[str, float] = dict.fromkeys(ACTIVITIES, 0.0)
        """The time since the latest start. A resumed run may be on another machine."""
        self._run = run
        self._feeding = feeding
        self._clock = clock
        self._activity: Activity = "step"
        self._since_s = clock()
        self._notice = ""
        earlier = read_times(run) if run else None
        self._earlier_s = earlier["seconds"] if earlier else {}

    @contextmanager
    def timing(self, activity: Activity) -> Iterator[None]:
        """Count a block as an activity, except for the blocks inside it."""
        outer = self._activity
        self._switch(activity)
        try:
            yield
        finally:
            self._switch(outer)

    def count_batch(self, batch: object) -> None:
        """Note that a batch has arrived, and check the waiting once the run has settled."""
        if self._feeding is not None:
            self._feeding.count(batch)
        if sum(self.seconds.values()) >= SETTLED_S:
            self.warn_if_waiting()

    def warn_if_waiting(self) -> None:
        """Warn once if the run has waited for its data for too much of its time."""
        if self._notice or self._run is None or self._feeding is None or self.seconds["data"] < MIN_WAITING_S:
            return
        share_pct = shares_pct(self.seconds)["data"]
        if share_pct > MAX_WAITING_PCT and (remedy := self._feeding.remedy()):
            self._notice = f"training waits for its data {share_pct:.0f} % of the time. {remedy}"
            self.write()
            warn(self._notice)

    def write(self) -> None:
        """Write the times so far."""
        if self._run is None:
            return
        self._switch(self._activity)
        seconds = {
            name: round(self._earlier_s.get(name, 0) + session_s, 3)
            for name, session_s in self.seconds.items()
        }
        with suppress(OSError):  # A viewer that holds this file must not end the training.
            write_times(self._run, {"seconds": seconds, "notice": self._notice})

    def _switch(self, activity: Activity) -> None:
        now_s = self._clock()
        self.seconds[self._activity] += now_s - self._since_s
        self._activity = activity
        self._since_s = now_s
