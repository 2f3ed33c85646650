"""The prediction of a pair, a stream or a video.

The files in this folder are the ways in, and no other package imports the subfolders:

- `estimator` finds the camera's motion, the road and the objects' motions. Read its `step.py` first.
- `lens` finds the lens, and `objects` finds the objects in a frame.
- `pair`, `stream` and `jobs` run the estimator on two images, on live frames and on files.
- `writers` writes the files of a job, and `targets` those of `adapt`.
"""

from typing import TYPE_CHECKING, Any

import semraft

if TYPE_CHECKING:
    from semraft.inference.api import estimate, predict, segment
    from semraft.inference.refinement import estimate_scene, refine_flow
    from semraft.loading import load
    from semraft.models.running.network import carried_forward

__all__ = ["carried_forward", "estimate", "estimate_scene", "load", "predict", "refine_flow", "segment"]

# The names are imported on first use, so that a module of this package loads only what it needs.
if not TYPE_CHECKING:

    def __getattr__(name: str) -> Any:
        if name not in __all__:
            raise AttributeError(f"module 'semraft.inference' has no attribute {name!r}")
        return getattr(semraft, name)
