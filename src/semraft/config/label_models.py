"""The default models that label images. They are defined here so that `--help` need not import torch."""

DETECTOR = "facebook/detr-resnet-50"
"""The detector that finds the bounding boxes of people and vehicles."""
MASK_MODEL = "facebook/sam-vit-base"
"""The model that turns the bounding boxes into masks."""
