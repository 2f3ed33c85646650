"""Class and instance labels for any image, from a pretrained model of the `transformers` library.

On a drive, the models run on key frames: every 0.6 s, after each cut, and more often in a turn or when an
object changes its size. To save time, DETR gets a frame that is magnified around the horizon, and SAM 2
segments only the large objects that have no good mask yet. Both use bfloat16 if the processor supports it.
The ego vehicle is excluded.

With `detect_every`, the models instead process whole frames at 960 px, or at their default input size if they
process every frame.
"""
