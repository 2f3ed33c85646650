"""The default models that label images. They stand here so that `--help` can show them without torch."""

DETECTOR = "facebook/detr-resnet-50"
"""Finds the boxes of people and vehicles."""
MASK_MODEL = "facebook/sam-vit-base"
"""Turns the boxes into masks."""
