"""Textured frames that move by a known flow, and videos of them."""

from fractions import Fraction
from functools import cache

import av
import cv2
import numpy as np

HEIGHT, WIDTH = 64, 96
FLOW_PX = (3, 1)


@cache
def canvas(scene):
    rng = np.random.default_rng(scene)
    layers = [rng.random((128 // cell, 256 // cell, 3)) for cell in (4, 8, 16)]
    mean = np.mean([cv2.resize(layer, (256, 128), interpolation=cv2.INTER_CUBIC) for layer in layers], 0)
    return np.clip(500 * (mean - 0.5) + 128, 0, 255).astype(np.uint8)


def frame(number, scene=0):
    """Return a frame of a scene that moves by FLOW_PX per frame."""
    top, left = 60 - FLOW_PX[1] * number, 150 - FLOW_PX[0] * number
    return canvas(scene)[top : top + HEIGHT, left : left + WIDTH].copy()


def number_of(image):
    """Return the number of the frame that is closest to a decoded image."""
    return int(np.argmin([cv2.norm(image, frame(number), cv2.NORM_L1) for number in range(50)]))


def write_clip(
    path, images, codec="libx264", options=(), *, times_ms=None, audio_s=0, prepare=None, muxer=(), rate=10
):
    """Encode images at a constant rate, or at the given times."""
    with av.open(str(path), "w", options=dict(muxer)) as container:
        stream = container.add_stream(codec, rate, dict(options))
        stream.codec_context.height, stream.codec_context.width = images[0].shape[:2]
        stream.codec_context.thread_count = 1
        if times_ms:
            stream.codec_context.time_base = Fraction(1, 1000)
        if prepare:
            prepare(stream)
        audio = container.add_stream("aac", 8000, layout="mono") if audio_s else None
        for number, image in enumerate(images):
            encoded = av.VideoFrame.from_ndarray(image, format="rgb24")
            encoded.pts = times_ms[number] if times_ms else number
            container.mux(stream.encode(encoded))
        container.mux(stream.encode(None))
        if audio:
            silence = av.AudioFrame.from_ndarray(np.zeros((1, 8000 * audio_s), "f4"), "fltp", "mono")
            silence.sample_rate, silence.pts = 8000, 0
            container.mux([*audio.encode(silence), *audio.encode(None)])
    return path
