"""Class and instance labels for any image, from a pretrained model of the `transformers` library."""
