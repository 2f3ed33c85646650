"""Loss functions for optical flow, as plain functions on tensors.

Flows are in pixels. `flows` is one flow (B, 2, H, W), or one flow per iteration as a list or as a stack (T,
B, 2, H, W). Masks are (B, H, W) and may be bool or float. Labels are integers (B, H, W), and 255 is ignored.
A wrong shape or type raises a ValueError that names the argument.

A loss with a `gamma` parameter returns the sum over iterations t of gamma^(N-t) times the masked mean at
iteration t. With `gamma=None` it returns the mean of each iteration.
"""

from semraft.losses.boundary import boundary_weight
from semraft.losses.class_weight import class_weight
from semraft.losses.label_consistency import label_distance, label_warp, signed_distance
from semraft.losses.masks import occlusion_from_flow
from semraft.losses.matching import matching
from semraft.losses.mixture import laplace_mixture
from semraft.losses.motion import motion_model
from semraft.losses.objective import sequence_loss
from semraft.losses.occlusion_head import occlusion
from semraft.losses.photometric import census
from semraft.losses.segmentation import segmentation, temporal_consistency
from semraft.losses.self_supervised import transform_consistency, zero_forcing
from semraft.losses.smoothness import gradient_matching, semantic_smoothness_v1, smoothness

__all__ = [
    "boundary_weight",
    "census",
    "class_weight",
    "gradient_matching",
    "label_distance",
    "label_warp",
    "laplace_mixture",
    "matching",
    "motion_model",
    "occlusion",
    "occlusion_from_flow",
    "segmentation",
    "semantic_smoothness_v1",
    "sequence_loss",
    "signed_distance",
    "smoothness",
    "temporal_consistency",
    "transform_consistency",
    "zero_forcing",
]
