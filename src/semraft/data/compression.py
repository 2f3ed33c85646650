"""Video compression as an augmentation.

An encoder predicts the second frame from the first, and drops the differences that are too faint for its
quality. Asphalt therefore seems to stand still in a compressed video, although the ground truth moves.
"""

import dataclasses
from collections.abc import Sequence
from fractions import Fraction
from typing import Literal

import av
import numpy as np
from av.video.reformatter import VideoReformatter

from semraft.config import AugmentConfig
from semraft.sample import FlowSample, Image
from semraft.system.notices import option

DECODERS = {"libx264": "h264", "libvpx-vp9": "vp9"}
"""The decoder of each encoder. The first encoder that PyAV has is used."""
PIXEL_FORMAT = "yuv420p"
FRAMES_PER_S = 30
"""The frame rate of a dashcam. At a given rate factor, x264 quantizes a faster video more coarsely."""
VP9_QUANTIZERS = {1: 0, 10: 12, 24: 35, 30: 46, 36: 56, 51: 63}
"""For some rate factors of x264, the quantizer with which VP9 changes synthetic and real frames as much."""


def choose_encoder() -> str:
    """Return FFmpeg's name of the encoder that compresses the pairs.

    Raises:
        ValueError: PyAV has none of the encoders.
    """
    for encoder, decoder in DECODERS.items():
        if {encoder, decoder} <= av.codecs_available:
            return encoder
    raise ValueError(
        f"{option('data.augment.compression_probability')} needs one of the video encoders "
        f"{', '.join(DECODERS)}, and this build of PyAV has none: install PyAV's binary wheel from PyPI, "
        "or set the probability to 0"
    )


def describe_encoder() -> str:
    """Return the name of the encoder and the version of PyAV, whose wheels include it."""
    return f"{choose_encoder()} (PyAV {av.__version__})"


def check_compression(config: AugmentConfig) -> None:
    """Raise a ValueError if an augmentation asks for compression, but is disabled or has no encoder."""
    if not config.compression_probability:
        return
    if not config.enabled:
        raise ValueError(
            f"{option('data.augment.compression_probability')} has no effect while the augmentation is "
            f"disabled: turn on {option('data.augment.enabled')}, or set the probability to 0"
        )
    choose_encoder()


def compress_randomly(sample: FlowSample, config: AugmentConfig, rng: np.random.Generator) -> FlowSample:
    """Pass both frames through the encoder with the configured probability, at a random quality.

    Only the images change. This must be the last use of `rng` for the sample, so that all other random
    choices are the same with and without compression.
    """
    if rng.random() >= config.compression_probability:
        return sample
    crf = rng.uniform(config.min_compression_crf, config.max_compression_crf)
    image1, image2 = compress([sample.image1, sample.image2], crf, choose_encoder())
    return dataclasses.replace(sample, image1=image1, image2=image2)


def compress(images: Sequence[Image], crf: float, encoder: str) -> list[Image]:
    """Encode images of one size as a video, in which each is predicted from the one before, and decode it.

    Args:
        crf: The constant rate factor on the scale of x264, from 1 (best) to 51 (worst).
        encoder: A key of `DECODERS`.
    """
    height, width = images[0].shape[:2]
    # The colors have half the resolution, which needs even sides.
    padded_height, padded_width = (side + side % 2 for side in (height, width))
    padding = ((0, padded_height - height), (0, padded_width - width), (0, 0))
    encoding = _open_codec(encoder, "w")
    encoding.height, encoding.width = padded_height, padded_width
    encoding.pix_fmt = PIXEL_FORMAT
    encoding.framerate = Fraction(FRAMES_PER_S)
    encoding.time_base = Fraction(1, FRAMES_PER_S)
    encoding.options = {**_encoder_options(encoder, crf)}
    packets = []
    for number, image in enumerate(images):
        frame = _convert(av.VideoFrame.from_ndarray(np.pad(image, padding, "edge"), "rgb24"), PIXEL_FORMAT)
        frame.pts = number
        packets += encoding.encode(frame)
    packets += encoding.encode(None)
    decoding = _open_codec(DECODERS[encoder], "r")
    frames = [frame for packet in (*packets, None) for frame in decoding.decode(packet)]
    decoded = (_convert(frame, "rgb24").to_ndarray() for frame in frames)
    return [np.ascontiguousarray(image[:height, :width]) for image in decoded]


def _convert(frame: av.VideoFrame, pixel_format: str) -> av.VideoFrame:
    # PyAV's default converter keeps a pool of threads, for which a forked loader worker would wait forever.
    return VideoReformatter().reformat(frame, format=pixel_format, threads=1)


def _open_codec(name: str, mode: Literal["r", "w"]) -> av.VideoCodecContext:
    codec = av.CodecContext.create(name, mode)
    assert isinstance(codec, av.VideoCodecContext)
    codec.thread_count = 1  # An encoder's result depends on the number of its threads.
    return codec


def _encoder_options(encoder: str, crf: float) -> dict[str, str]:
    """Return the options for a constant quality, with the first frame as the only keyframe."""
    if encoder == "libx264":
        parameters = "scenecut=0:cpu-independent=1"
        return {"crf": f"{crf:.2f}", "preset": "veryfast", "bf": "0", "x264-params": parameters}
    # VP9's own rate factor spares the first frames of a video, so its quantizer is fixed instead.
    quantizer = round(np.interp(crf, list(VP9_QUANTIZERS), list(VP9_QUANTIZERS.values())))
    quality = dict.fromkeys(("crf", "qmin", "qmax"), str(quantizer))
    return quality | {"b": "0", "deadline": "realtime", "cpu-used": "7", "lag-in-frames": "0"}
