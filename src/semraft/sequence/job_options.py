"""The options of a job, which add the input's range and the outputs to the options of a stream."""

from dataclasses import dataclass
from pathlib import Path

from semraft.data.frames import WHOLE, Cut
from semraft.notices import option
from semraft.sequence.options import StreamOptions, require_positive


@dataclass(frozen=True, kw_only=True, eq=False)
class JobOptions(StreamOptions):
    """The options of `predict_files`."""

    out: Path | None = None
    formats: tuple[str, ...] = ()
    overlay: Path | None = None
    overlay_scale: float | None = None
    cut: Cut = WHOLE
    track: int | None = None
    chapters: bool = False
    workers: int | None = None
    restart: bool = False

    def __post_init__(self) -> None:
        super().__post_init__()
        require_positive("overlay_scale", self.overlay_scale)
        require_positive("workers", self.workers)
        if self.out is None and self.overlay is None:
            raise ValueError(
                f"pass {option('out')} DIR to write files, or {option('overlay')} FILE.mp4 to write a video"
            )
        if self.overlay_scale and self.overlay is None:
            raise ValueError(f"{option('overlay_scale')} has no effect without {option('overlay')}")
