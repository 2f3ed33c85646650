"""The restriction of masked means to the pixels whose loss reads only known flow.

Ground truth has gaps, and a loss that compares neighbors would measure the edges of whatever fills them.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass

from jaxtyping import Bool, Int64
from torch import Tensor

MAX_WINDOW_PX = 15
"""The longest side of a window. A map of losses that is smaller still has another resolution."""


@dataclass(slots=True)
class KnownFlow:
    """The pixels whose flow is known, and how many pixels the last masked mean kept and dropped."""

    known: Bool[Tensor, "B H W"]
    kept: Int64[Tensor, ""]
    dropped: Int64[Tensor, ""]

    def restrict(self, mask: Bool[Tensor, "..."], shape: tuple[int, ...]) -> Bool[Tensor, "..."]:
        """Remove the pixels whose window is incomplete from the mask of a map of losses with this shape.

        A map that lacks n rows or columns of the flow was computed from windows of n + 1, as differences are.
        The choice depends only on the gaps, so random gaps leave a random sample of the pixels.
        """
        count, height, width = self.known.shape
        complete = mask.new_ones(shape)
        if len(shape) >= 3 and shape[0] == count:
            window = (height + 1 - shape[-2], width + 1 - shape[-1])
            if all(1 <= side <= MAX_WINDOW_PX for side in window):
                channels = [1] * (len(shape) - 3)
                complete = complete_windows(self.known, window).view(count, *channels, *shape[-2:])
        restricted = mask & complete
        last = -1 if mask.ndim > len(shape) else slice(None)  # Each flow can have its own mask.
        self.kept = restricted[last].sum()
        self.dropped = (mask & ~complete)[last].sum()
        return restricted


CURRENT: ContextVar[KnownFlow | None] = ContextVar("known_flow", default=None)
"""The restriction that the masked means apply, or None in training."""


@contextmanager
def reading_only(known: Bool[Tensor, "B H W"]) -> Iterator[KnownFlow]:
    """Restrict all masked means inside a `with` block to the pixels that read only `known` flow."""
    restriction = KnownFlow(known, kept=known.sum(), dropped=(~known).sum())
    token = CURRENT.set(restriction)
    try:
        yield restriction
    finally:
        CURRENT.reset(token)


def complete_windows(known: Bool[Tensor, "B H W"], window: tuple[int, int]) -> Bool[Tensor, "B h w"]:
    """Return whether all pixels are known, for each position of a window (height, width) inside the image."""
    for axis, side in enumerate(window, 1):
        for _ in range(side - 1):
            length = known.shape[axis] - 1
            known = known.narrow(axis, 0, length) & known.narrow(axis, 1, length)
    return known
