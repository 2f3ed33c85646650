"""The notices about a call's options, which appear once however many videos it has."""

from collections.abc import Sequence

from semraft.config.label_models import warn_of_unused
from semraft.data.objects.files.file_source import require_separate_labels
from semraft.data.objects.files.matching import InputFrames
from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.lengths import read_length
from semraft.inference.jobs.scheduling.recordings import Recording
from semraft.models.running.settings import Settings
from semraft.system.notices import inform, option

TRAFFIC_FORMATS = frozenset({"objects", "moving", "depth", "report"})
"""The formats that are incomplete if moving vehicles are missed."""


def advise(recordings: Sequence[Recording], options: JobOptions, settings: Settings) -> None:
    """Name the options that would give a better result, and reject labels that several videos would share."""
    is_one_pair = len(recordings[0].paths) == 2 and not recordings[0].name
    is_drive = settings.finish == "rigid" and not (options.independent or is_one_pair)
    shows_traffic = options.overlay is not None or not TRAFFIC_FORMATS.isdisjoint(options.formats)
    if is_drive and shows_traffic and not options.objects:
        remedy = option("objects", "detect")
        inform(f"without labels, traffic that drives along the road is mostly missed: add {remedy}")
    warn_of_unused(options.object_options, options.objects, is_tracked=not options.independent)
    if options.objects and len(recordings) > 1:
        inputs = [_list_frames(recording, options) for recording in recordings]
        require_separate_labels(options.objects, inputs, options.object_options)


def _list_frames(recording: Recording, options: JobOptions) -> InputFrames:
    lengths = (read_length(path, options.track) for path in recording.paths)
    count = sum(length.frames for length in lengths if length)
    first, _, every = options.cut
    used = range(first, count, max(every, 1))[: recording.pairs]
    return InputFrames.of_video(recording.paths[0], max(count, 1), None, used)
