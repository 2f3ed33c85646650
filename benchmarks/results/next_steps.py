"""Test whether the decoder or label warping improves the flow, with `viper-next` shortened for a CPU.

    semraft data synthesize viper --layout viper --train 150 --val 30 --size 160 320
    semraft study run benchmarks/results/next_steps.py --data.root viper --weights raft-small.pth

The results are in benchmarks/results/heads.md.
"""

from dataclasses import replace

from semraft.config import RunConfig, changed
from semraft.studies.built_in.original import VIPER_NEXT

STEPS = 200
VARIANTS = ("base", "segmentation", "warp-flow", "warp-backward", "warp-predicted")


def shorten(config: RunConfig) -> RunConfig:
    """Shrink a run to a few minutes. Label warping has its full weight in the last 60 % of the steps."""
    terms = tuple(
        replace(term, measure_after=50, ramp=20) if term.name == "label-warp" else term
        for term in config.loss.terms
    )
    return changed(
        config,
        data={"validation": ("viper",), "crop": (128, 256), "workers": 0},
        model={"recompute": "nothing"},
        loss={"terms": terms},
        optim={"steps": STEPS, "batch": 2},
        num_updates=6,
        validation_updates=12,
        log_every=20,
    )


study = replace(
    VIPER_NEXT,
    name="next-steps",
    variants={name: shorten(VIPER_NEXT.variants[name]) for name in VARIANTS},
    against={},
)
