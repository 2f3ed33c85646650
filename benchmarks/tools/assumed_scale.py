"""The estimator's own speeds on footage whose camera is not known."""

from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

from semraft.sample.geometry.camera import Camera


@contextmanager
def trusting_assumed_camera() -> Iterator[None]:
    """Report meters in the scale of an assumed camera. Stating that camera would change the flow."""
    with patch.object(Camera, "scale_std", 0.0):
        yield
