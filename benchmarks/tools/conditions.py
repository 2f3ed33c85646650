"""Simulations of cheaper cameras, which keep the ground truth of a real clip exact.

A condition is a name with an optional strength, such as `lens120`. `lens120+codec` applies two in order.
"""

import io
import re
from collections.abc import Sequence
from typing import NamedTuple

import av
import cv2
import numpy as np

from semraft.ops.bounds import in_frame
from semraft.sample import Flow, Image, Mask

HAZE_LEVEL = 130
DUSK_NOISE = 2.0
NIGHT_LEVEL = 20


class MatchedClip(NamedTuple):
    """Consecutive frames, and the true matches (N, 2) of their last pair."""

    name: str
    frames: list[Image]
    starts: np.ndarray
    ends: np.ndarray

    @classmethod
    def from_flow(cls, name: str, frames: list[Image], flow: Flow, valid: Mask) -> MatchedClip:
        rows, columns = np.nonzero(valid)
        starts = np.c_[columns, rows].astype(float)
        return cls(name, frames, starts, starts + flow[valid])

    @property
    def size(self) -> tuple[int, ...]:
        return self.frames[0].shape[:2]

    def measure_errors(self, flow: Flow) -> np.ndarray:
        """Return the distance by which a flow misses each match, in pixels."""
        columns, rows = self.starts.round().astype(int).T
        return np.hypot(*(self.starts + np.asarray(flow)[rows, columns] - self.ends).T)

    def find_outliers(self, flow: Flow) -> np.ndarray:
        """Mark the matches that a flow misses by more than 3 px and 5 %."""
        return self.measure_errors(flow) > np.maximum(3, 0.05 * np.hypot(*(self.ends - self.starts).T))

    def score(self, flow: Flow) -> float:
        """Return the Fl of a flow, in percent."""
        return 100 * float(self.find_outliers(flow).mean())


def _pixel_grid(size: Sequence[int]) -> np.ndarray:
    return np.dstack(np.meshgrid(np.arange(size[1]), np.arange(size[0]))).astype(float)


def _resample(
    clip: MatchedClip, sources: list[np.ndarray], starts: np.ndarray, ends: np.ndarray
) -> MatchedClip:
    """Sample each frame at its sources, and keep the moved matches that still start in the frame."""
    frames = [
        cv2.remap(frame, np.float32(source), None, cv2.INTER_CUBIC, None, cv2.BORDER_REFLECT)
        for frame, source in zip(clip.frames, sources, strict=True)
    ]
    is_kept = in_frame(*starts.T, frames[0].shape[:2])
    return MatchedClip(clip.name, frames, starts[is_kept], ends[is_kept])


def distort(clip: MatchedClip, angle_deg: float) -> MatchedClip:
    """Take the frames to span an angle, and project them with an equidistant lens to the same width."""
    height, width = clip.size
    corner = np.array([width - 1, height - 1]) / 2
    pinhole_px = corner[0] / np.tan(np.radians(angle_deg) / 2)
    fisheye_px = np.hypot(*corner) / np.arctan(np.hypot(*corner) / pinhole_px)
    size = 2 * int(corner[1]), width
    center = np.array([size[1] - 1, size[0] - 1]) / 2

    def project(points: np.ndarray) -> np.ndarray:
        radius = np.hypot(*(points - corner).T)[:, None] + 1e-9
        return center + (points - corner) / radius * fisheye_px * np.arctan(radius / pinhole_px)

    offsets = _pixel_grid(size) - center
    radius = np.linalg.norm(offsets, axis=2, keepdims=True) + 1e-9
    source = corner + offsets / radius * pinhole_px * np.tan(radius / fisheye_px)
    return _resample(clip, [source] * len(clip.frames), project(clip.starts), project(clip.ends))


def shake(clip: MatchedClip, amplitude_px: float, rng: np.random.Generator) -> MatchedClip:
    """Shift the rows by a sine wave, as vibration does under a rolling shutter. It is half as wide in x."""
    rows = np.arange(clip.size[0])
    cycles = rng.uniform(0.3, 1, 2) * rows[:, None] / len(rows)
    amplitudes_px = amplitude_px * np.array([0.5, 1])
    # The phases are drawn from the last frame on, so that a pair is the same with and without its past.
    shifts = [amplitudes_px * np.sin(2 * np.pi * (cycles + rng.random(2))) for _ in clip.frames][::-1]

    def follow(points: np.ndarray, shift: np.ndarray) -> np.ndarray:
        return points - np.column_stack(
            [np.interp(points[:, 1], rows + shift[:, 1], offsets) for offsets in shift.T]
        )

    sources = [_pixel_grid(clip.size) + shift[:, None] for shift in shifts]
    return _resample(clip, sources, follow(clip.starts, shifts[-2]), follow(clip.ends, shifts[-1]))


def compress_video(frames: Sequence[Image], crf: float, frames_per_s: int = 10) -> list[Image]:
    """Encode frames with H.264 at a constant rate factor, and decode them again."""
    height, width = frames[0].shape[:2]
    padded = [
        cv2.copyMakeBorder(frame, 0, height % 2, 0, width % 2, cv2.BORDER_REPLICATE) for frame in frames
    ]
    encoded = io.BytesIO()
    with av.open(encoded, "w", format="mp4") as container:
        options = {"crf": f"{crf:g}", "preset": "veryfast", "threads": "1"}
        encoder = container.add_stream("libx264", rate=frames_per_s, options=options)
        encoder.codec_context.height, encoder.codec_context.width = padded[0].shape[:2]
        for frame in [*map(av.VideoFrame.from_ndarray, padded), None]:  # None flushes the encoder.
            container.mux(encoder.encode(frame))
    with av.open(io.BytesIO(encoded.getvalue())) as container:
        decoded = [frame.to_ndarray(format="rgb24") for frame in container.decode(video=0)]
    return [np.ascontiguousarray(frame[:height, :width]) for frame in decoded]


def expose(
    clip: MatchedClip,
    rng: np.random.Generator,
    gain: float | np.ndarray = 1.0,
    offset: float = 0.0,
    noise: float = 0.0,
) -> MatchedClip:
    """Scale and shift the gray levels, and add Gaussian noise."""
    frames = []
    for frame in reversed(clip.frames):
        levels = gain * frame.astype(float) + offset + rng.normal(0, noise, (*clip.size, 1))
        frames.insert(0, levels.round().clip(0, 255).astype(np.uint8))
    return clip._replace(frames=frames)


def darken_to_night(clip: MatchedClip, noise: float, rng: np.random.Generator) -> MatchedClip:
    """Light the near road, and add noise that is coarser than a pixel and depends on the brightness.

    Each clip draws the noise's strength, its grain, and how much weaker it is where the scene is lit.
    """
    noise *= rng.uniform(0.6, 1.4)
    grain_px = rng.uniform(0.5, 1.5)
    lit_frac = rng.uniform(0.15, 0.8)
    gains = np.interp(np.linspace(0, 1, clip.size[0]), [0.4, 0.8], [rng.uniform(0.15, 0.35), 0.7])
    frames = []
    for frame in reversed(clip.frames):
        levels = NIGHT_LEVEL + gains[:, None, None] * frame
        grain = cv2.GaussianBlur(rng.normal(size=clip.size), (0, 0), grain_px)
        strength = noise * np.interp(levels.mean(axis=2), [40, 110], [1, lit_frac])
        levels += (strength * grain / grain.std())[..., None]
        frames.insert(0, levels.round().clip(0, 255).astype(np.uint8))
    return clip._replace(frames=frames)


def _apply(clip: MatchedClip, kind: str, strength: float | None, rng: np.random.Generator) -> MatchedClip:
    match kind:
        case "clean":
            return clip
        case "lens":
            return distort(clip, strength or 120)
        case "shutter":
            return shake(clip, strength or 2, rng)
        case "codec":
            return clip._replace(frames=compress_video(clip.frames, strength or 30))
        case "dark":
            return expose(clip, rng, 1 / (strength or 4))
        case "haze":
            return expose(clip, rng, 1 / (strength or 4), HAZE_LEVEL)
        case "dusk":
            return expose(clip, rng, 1 / (strength or 3), noise=DUSK_NOISE)
        case "night":
            return darken_to_night(clip, strength or 6, rng)
        case "noise":
            return expose(clip, rng, noise=strength or 8)
        case "backlight":  # The sky keeps its brightness above a dark road.
            gains = np.interp(np.linspace(0, 1, clip.size[0]), [0.25, 0.5], [1, 1 / (strength or 4)])
            return expose(clip, rng, gains[:, None, None])
    raise ValueError(f"unknown condition {kind!r}")


def simulate(clip: MatchedClip, condition: str, seed: int = 0) -> MatchedClip:
    """Return a clip as a camera with this condition would have recorded it."""
    rng = np.random.default_rng(seed)
    for kind, strength in re.findall(r"([a-z]+)([\d.]*)", condition):
        clip = _apply(clip, kind, float(strength) if strength else None, rng)
    return clip
