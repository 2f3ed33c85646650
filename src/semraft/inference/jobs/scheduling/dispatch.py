"""Decide whether the inputs of a call are predicted in this process or in several others."""

from collections.abc import Generator, Sequence
from dataclasses import replace

from semraft.inference.jobs.scheduling.meter import PairBar
from semraft.inference.jobs.scheduling.parallel import count_gpus, pack_method, predict_at_once
from semraft.inference.jobs.scheduling.recordings import Method, Recording, predict_recording
from semraft.inference.jobs.scheduling.workers import choose_jobs, count_planned_pixels
from semraft.inference.jobs.summary import JobResult
from semraft.system.engine.worker import keep_early
from semraft.system.notices import inform


def predict_all(method: Method, recordings: Sequence[Recording], bar: PairBar) -> Generator[JobResult]:
    """Predict the recordings in other processes if that is requested and helps, and else one by one.

    This process also predicts the recordings for which the others had no working device.
    """
    options = method.options
    jobs = count_jobs(method, recordings)
    packed = None
    if jobs > 1 or options.ray:
        try:
            packed = pack_method(method)
        except ValueError as error:
            if options.jobs != "auto":
                raise
            inform(f"predicting one video after the other, because {error}")
    keep_early(0 if packed is None else jobs)
    if packed is not None:
        recordings = yield from predict_at_once(method, packed, recordings, jobs, bar)
    alone = method._replace(options=replace(options, jobs=None, ray=""))
    for recording in recordings:
        yield predict_recording(alone, recording, bar)


def count_jobs(method: Method, recordings: Sequence[Recording]) -> int:
    """Return the number of recordings to predict at once on this machine."""
    options = method.options
    if options.jobs != "auto":
        return min(options.jobs or 1, len(recordings))
    return choose_jobs(
        [recording.pairs for recording in recordings],
        count_planned_pixels(max(recording.pixels for recording in recordings), options.max_side),
        count_gpus(method.network, options),
        options.objects == "detect",
    )
