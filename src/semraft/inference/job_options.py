"""The options of a job, which add the input's range and the outputs to the options of a stream."""

from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Literal

from semraft.config.formats import DEFAULT_FORMATS, Format, formats_that_need
from semraft.data.frames import WHOLE, Cut
from semraft.data.frames.encoders import choose_codec
from semraft.inference.network_objects import names_decoder
from semraft.inference.stream.options import StreamOptions, require_positive
from semraft.models.network import FlowNetwork
from semraft.models.running.network import HEAD_OUTPUTS, HeadOutput
from semraft.models.running.segmentation import has_occlusion_head, require_decoder
from semraft.models.running.settings import Purpose, Settings, require_one_of
from semraft.system.notices import option


@dataclass(frozen=True, kw_only=True, eq=False)
class JobOptions(StreamOptions):
    """The options of `predict_files`. Those of `predict_video` name no output."""

    out: Path | None = None
    formats: tuple[str, ...] = ()
    overlay: Path | None = None
    overlay_scale: float | None = None
    cut: Cut = WHOLE
    track: int | None = None
    chapters: bool = False
    workers: int | None = None
    restart: bool = False
    overwrite: bool = False
    jobs: int | Literal["auto"] | None = None
    ray: str = ""
    device: str | None = None
    """The device that the user of the command has named. By default all jobs use the network's device."""
    compares: bool = False
    """Whether a second network predicts the same pairs."""
    read_files: tuple[Path, ...] = ()
    """The files that `mask` and `camera` were read from, which the job must not replace."""
    known_speed: tuple[float, float] | None = None
    """A time of the first input in seconds, and the speed at that time in km/h."""
    unscaled_camera: dict[str, Any] | None = None
    """The options that `camera` has replaced by the result of the known speed."""
    is_one_camera: bool = True
    """Whether that result holds for all inputs."""
    is_for_training: bool = False
    """Whether a network will learn from the flow, which needs no meters."""

    @property
    def may_carry(self) -> bool:
        """A carried flow has less detail, and repeats the errors of its solved pair."""
        return self.fast and not self.is_for_training

    def __post_init__(self) -> None:
        super().__post_init__()
        object.__setattr__(self, "cut", Cut(*self.cut))  # A caller may pass a plain tuple.
        require_positive("overlay_scale", self.overlay_scale)
        if self.cut.every < 1:
            raise ValueError(f"{option('cut')}: every is {self.cut.every}, expected 1 or more")
        require_positive("workers", self.workers)
        if self.jobs not in (None, "auto") and not (isinstance(self.jobs, int) and self.jobs >= 1):
            raise ValueError(f"{option('jobs')} is {self.jobs}: expected 1 or more")
        if self.ray and self.jobs is not None:
            raise ValueError(f"{option('ray')} schedules the videos itself: remove {option('jobs')}")
        if self.overlay_scale and self.overlay is None and "color" not in (self.formats or DEFAULT_FORMATS):
            raise ValueError(
                f"{option('overlay_scale')} has no effect without {option('overlay')} or the format color"
            )
        if self.compares and self.fast:
            raise ValueError(
                f"{option('against')} compares two networks, but {option('fast')} replaces their flow with "
                f"a classical one: omit {option('fast')}"
            )
        if not self.compares and (compared := formats_that_need("against") & set(self.formats)):
            raise ValueError(
                f"{option('formats')} {min(compared)} needs a second network: add {option('against')}"
            )

    def for_other_camera(self) -> JobOptions:
        """Return the options for footage that may come from another camera than the known speed's."""
        return self if self.is_one_camera else replace(self.as_stated(), known_speed=None, is_one_camera=True)

    def as_stated(self) -> JobOptions:
        """Return the options with the camera that the user has stated, before a known speed scaled it."""
        return replace(self, unscaled_camera=None, **(self.unscaled_camera or {}))

    def choose_formats(self, pairs: int, is_drive: bool = False) -> tuple[str, ...]:
        """Return the formats to write for an input with this many pairs."""
        if self.out is None:
            return ()
        extra = ["sheet"] if pairs == 1 else ["pairs"] if is_drive else []
        formats = self.formats or (*DEFAULT_FORMATS, *extra)
        is_shown = self.overlay is not None or not formats_that_need("against").isdisjoint(formats)
        return (*formats, "comparison") if self.compares and not (self.formats and is_shown) else formats

    @property
    def head_outputs(self) -> tuple[HeadOutput, ...]:
        """The outputs of heads to compute. A format that shows the occlusion gets it even with `fast`."""
        return HEAD_OUTPUTS if {"occlusion", "sheet"} & set(self.formats) else super().head_outputs

    @property
    def needs_backward(self) -> bool:
        """Whether a format needs the backward flow."""
        return not formats_that_need("backward").isdisjoint(self.formats)

    @property
    def stored_flow(self) -> str | None:
        """The format from which the overlay and the color images can be drawn again, if there is one."""
        names = () if self.compares or self.is_for_training else ("flo", "npy", "kitti")
        return next((name for name in names if name in self.formats), None)

    @property
    def needs_large_flow(self) -> bool:
        """An overlay shows the flow only on a coarse grid, unless it compares two flows."""
        return self.out is not None or self.overlay is None or self.compares

    @property
    def home(self) -> Path:
        """The folder in which the jobs keep their progress."""
        return self.out or (self.overlay or Path()).parent

    def resolve_outputs(self, network: FlowNetwork) -> Settings:
        """Return the settings of each pair, or raise a ValueError if they cannot give the outputs."""
        if self.out is None and self.formats:
            raise ValueError(f"{option('formats')} needs a folder for its files: add {option('out')} DIR")
        if self.out is None and self.overlay is None:
            raise ValueError(
                f"pass {option('out')} DIR to write files, or {option('overlay')} FILE.mp4 to write a video"
            )
        for name in self.formats:
            require_one_of(option("formats"), name, Format)
        if self.overlay is not None:
            choose_codec(self.overlay)
        if decoded := formats_that_need("decoder") & set(self.formats):
            require_decoder(network, option("formats", min(decoded)))
        if names_decoder(self.objects, network):
            require_decoder(network, option("objects", "decoder"))
        if "occlusion" in self.formats and not has_occlusion_head(network):
            raise ValueError(
                f"{option('formats')} occlusion needs a network that was trained with "
                f"{option('model.heads', 'warp-occlusion')}: the format untrusted works with any network"
            )
        if "uncertainty" in self.formats and (self.fast or not network.has_uncertainty):
            remedy = f"omit {option('fast')}" if network.has_uncertainty else "use the format confidence"
            raise ValueError(
                f"{option('formats')} uncertainty needs the flow of a network that was trained with "
                f"{option('loss.flow', 'laplace-mixture')}, such as SEA-RAFT: {remedy}"
            )
        if self.independent and (metric := formats_that_need("drive") & set(self.formats)):
            raise ValueError(
                f"{option('formats')} {min(metric)} needs the whole drive: omit {option('independent')}"
            )
        return self.resolve_flow(network)

    def resolve_flow(self, network: FlowNetwork, is_video: bool = False) -> Settings:
        """Return the settings of each pair, with the post-processing that the formats imply."""
        geometric = sorted(formats_that_need("geometry", "drive") & set(self.formats))
        purpose: Purpose = "comparison" if self.compares else "video" if is_video else "pair"
        implying = [f"{option('formats')} {name}" for name in geometric]
        implying += [option("known_speed")] if self.known_speed else []
        return self.resolve(network, implying[0] if implying else "", purpose)
