"""The sizes of a rising error, which the symptoms, `when_worse` and the outcome of a run share.

Each size is a fraction of the error's earlier level.
"""

MIN_CHANGE = 0.02
"""Two errors that differ by less are at the same level."""
SLIGHT_RISE = 0.05
"""The least rise of the training error that counts, if a statistical test or a fault supports it."""
CLEAR_RISE = 0.1
"""An error has risen if it ends this far above its earlier level."""
LARGE_RISE = 0.5
"""The size that a rise needs if a harmless cause, such as the warm-up, could explain a smaller one."""
LASTING_RISE, LASTING_EARLY_RISE = 0.15, 0.25
"""`when_worse` acts if the latest two levels are both this high. A level from the warm-up or from the initial
weights needs the second size."""
MIN_RISE_PX = 0.1
"""The least absolute rise that counts, because the tiny error of a memorized pair wavers."""
