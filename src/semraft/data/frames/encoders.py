"""The encoder of a video file, and its options."""

from pathlib import Path

import av

_H264 = [name for name in ("libx264", "libopenh264") if name in av.codecs_available]
CODECS = {".mp4": (*_H264, "libvpx-vp9")[0], ".avi": "mjpeg", ".webm": "libvpx-vp9"}
"""FFmpeg's encoder for each extension. Every player opens H.264, but not every build of PyAV encodes it."""
ENCODER_OPTIONS = {
    # Three tools make the files of the fastest preset half as large, in a quarter more time.
    # With two threads, a frame is encoded while the job goes on.
    "libx264": {
        "crf": "22",
        "preset": "ultrafast",
        "x264-params": "stitchable=1:cabac=1:deblock=1:subme=1:threads=2:sliced-threads=0",
    },
    "libopenh264": {"rc_mode": "off", "qmin": "22", "qmax": "22"},
    "libvpx-vp9": {"crf": "24", "b": "0", "deadline": "realtime", "cpu-used": "7", "lag-in-frames": "0"},
    "mjpeg": {"qmin": "3", "qmax": "3"},
}
"""Options for fast encoding at a constant quality. No frames are reordered, so that parts can be joined."""


def choose_codec(path: Path) -> str:
    """Return the encoder for a file's extension, or raise a ValueError if there is none."""
    if (codec := CODECS.get(path.suffix.lower())) is None:
        raise ValueError(f"{path}: the extension selects the format and must be one of {', '.join(CODECS)}")
    if codec not in av.codecs_available:
        raise ValueError(f"{path}: this build of PyAV has no {codec} encoder. Write an .avi file")
    return codec
