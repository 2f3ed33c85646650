"""Read the pairs and the packets of a test video."""

import av

from semraft.data.frames import Cut, frame_pairs
from tests.unit.data.frames.clips import frame, number_of

FRAMES = [frame(number) for number in range(24)]
WHOLE = Cut()


def full_range(stream):
    stream.codec_context.pix_fmt = "yuvj420p"


def read(path, cut=WHOLE):
    """Return the result, and the true numbers of both frames of each pair by the number in its name."""
    found = frame_pairs([path], cut)
    return found, {int(p.name[-6:]): (number_of(p.image1), number_of(p.image2)) for p in found.pairs}


def packet_spans(path):
    with av.open(str(path)) as container:
        return [(packet.pos, packet.size) for packet in container.demux() if packet.size]
