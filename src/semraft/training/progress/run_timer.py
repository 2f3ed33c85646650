"""Timing of a run's activities, and the warning that it waits for its data."""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

import torch

from semraft import runtime
from semraft.data import MADE
from semraft.runs.times import ACTIVITIES, Activity, read_times, shares_pct, write_times
from semraft.sample import FlowDataset
from semraft.system.notices import option, warn

MAX_WAITING_PCT = 20.0
"""A run that waits for its data for more than this share of its time gets a warning."""
MIN_WAITING_S = 3.0
"""A shorter wait in all is not worth a remedy."""
SETTLED_S = 120.0
"""The time after which the share is first checked, unless the run ends earlier."""


def loading_remedy(datasets: Sequence[FlowDataset], workers: int, device: torch.device) -> str:
    """Return what helps a run that waits for its data, or "" if nothing is idle meanwhile."""
    stored = [dataset for dataset in datasets if dataset.name not in MADE]
    if not stored and not workers and device.type == "cpu":
        return ""  # Rendering is part of the work of the cores that train.
    cores = runtime.own_cores()
    more_workers = f"raise {option('data.workers')} from {workers}"
    remedy = more_workers if workers < cores - 1 else f"give the run more cores than {cores}"
    if not stored:
        return f"Loading is limited by the CPU: {remedy}"
    if any(dataset.origin is None for dataset in stored):
        remedy += ", or train on a pack (`semraft data pack`)"
    return f"If the cores are busy, {remedy}. Otherwise, copy the data to a local disk"


class RunTimer:
    """Divides the time of the training thread among its activities. Unmarked time belongs to the steps.

    Only a timer with a `run` writes times.json. It warns if it also has a `remedy` against waiting.
    """

    def __init__(
        self, run: Path | None = None, remedy: str = "", clock: Callable[[], float] = time.monotonic
    ) -> None:
        self.seconds: dict[str, float] = dict.fromkeys(ACTIVITIES, 0.0)
        """The time since the latest start. A resumed run may be on another machine."""
        self._run = run
        self._remedy = remedy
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

    def check_if_settled(self) -> None:
        """Check the waiting, if the run has lasted long enough."""
        if sum(self.seconds.values()) >= SETTLED_S:
            self.warn_if_waiting()

    def warn_if_waiting(self) -> None:
        """Warn once if the run has waited for its data for too much of its time."""
        if self._notice or self._run is None or not self._remedy or self.seconds["data"] < MIN_WAITING_S:
            return
        share_pct = shares_pct(self.seconds)["data"]
        if share_pct > MAX_WAITING_PCT:
            self._notice = f"training waits for its data {share_pct:.0f} % of the time. {self._remedy}"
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
