"""Make torchvision importable with the CPU build of torch. Import this module first.

torchvision's compiled extension needs CUDA. Without it, the import fails on two undeclared operators, which
neither RAFT nor the transforms use. This module has no command.
"""

import torch

SCHEMA = "(Tensor dets, Tensor scores, float iou_threshold) -> Tensor"

try:
    import torchvision
except RuntimeError as error:
    if "torchvision::nms" not in str(error):
        raise
    # Keep a reference, because the declarations are removed with the object.
    LIBRARY = torch.library.Library("torchvision", "DEF")
    for operator in ("nms", "qnms"):
        LIBRARY.define(operator + SCHEMA)
    import torchvision

__all__ = ["torchvision"]
