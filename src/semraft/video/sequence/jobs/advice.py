"""The notices about a call's options, which appear once however many videos it has."""

from collections.abc import Sequence
from pathlib import Path

from semraft.config.label_models import warn_of_unused
from semraft.inference.settings import Settings
from semraft.system.notices import inform, option, warn
from semraft.video.sequence.jobs.job_options import JobOptions
from semraft.video.sequence.scheduling.recordings import Recording

TRAFFIC_FORMATS = frozenset({"objects", "moving", "depth", "report"})
"""The formats that are incomplete if moving vehicles are missed."""


def advise(recordings: Sequence[Recording], options: JobOptions, settings: Settings) -> None:
    """Name the options that would give a better result, and those that are probably a mistake."""
    is_one_pair = len(recordings[0].paths) == 2 and not recordings[0].name
    is_drive = settings.finish == "rigid" and not (options.independent or is_one_pair)
    shows_traffic = options.overlay is not None or not TRAFFIC_FORMATS.isdisjoint(options.formats)
    if is_drive and shows_traffic and not options.objects:
        remedy = option("objects", "detect")
        inform(f"without labels, traffic that drives along the road is mostly missed: add {remedy}")
    if options.formats and options.out is None:
        warn(f"{option('formats')} writes no files without {option('out')}")
    warn_of_unused(options.object_options, options.objects, is_tracked=not options.independent)
    report_shared_labels(options.objects, len(recordings))


def report_shared_labels(objects: str, inputs: int) -> None:
    """Warn if one file labels several inputs. Rows that have only a frame number fit every video."""
    if inputs > 1 and Path(objects).is_file():
        warn(
            f"all {inputs} inputs get the same labels from {objects}, unless that file names their frames: "
            f"pass each input with its own {option('objects')}"
        )
