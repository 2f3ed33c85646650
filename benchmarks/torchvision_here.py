"""Make torchvision importable with the CPU build of torch. Import this module first.

torchvision's compiled extension needs CUDA. Without it, the import fails on two undeclared operators, which
neither RAFT nor the transforms use.
"""

import torch

SCHEMA = "(Tensor dets, Tensor scores, float iou_threshold) -> Tensor"

try:
    import torchvision
except RuntimeError as error:
    if "torchvision::nms" not in str(error):
        raise
    LIBRARY = torch.library.Library("torchvision", "DEF")  # Kept: declarations die with the object.
    for operator in ("nms", "qnms"):
        LIBRARY.define(operator + SCHEMA)
    import torchvision

__all__ = ["torchvision"]
