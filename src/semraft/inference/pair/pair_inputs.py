"""What the prediction of one pair takes, apart from the network and its settings."""

from collections.abc import Collection
from typing import Literal, NamedTuple

from semraft.models.running.network import HEAD_OUTPUTS, HeadOutput
from semraft.models.running.settings import TopPadding
from semraft.sample import Flow, Image, Labels, Mask
from semraft.sample.geometry.types import SceneOptions
from semraft.sample.instances import Instances

Keep = Literal["all", "last"]
"""Whether to return the flows of all iterations or only the last one."""
type ClassMaps = tuple[Labels | None, Labels | None]
"""The classes of both images, for a network that is conditioned on them."""


class Request(NamedTuple):
    """What a caller wants from a pair. `estimate` describes the first four fields."""

    keep: Keep = "last"
    backward: bool = False
    top_padding: TopPadding = "half"
    outputs: Collection[HeadOutput] = HEAD_OUTPUTS
    options: SceneOptions = SceneOptions()
    measures_lens: bool = True
    """Whether a pair without a known lens may show its own."""

    def without_labels(self) -> Request:
        """Return the request for a pass whose decoder need not run."""
        return self._replace(outputs=[name for name in self.outputs if name != "labels"])


class PairInputs(NamedTuple):
    """Two images, and all that is known of them in their pixels."""

    image1: Image
    image2: Image
    objects: Instances | None = None
    labels: ClassMaps = (None, None)
    fixed: Mask | None = None
    """The pixels that are fixed to the camera."""
    flow: Flow | None = None
    """The flow of another method, which takes the place of a network's."""
