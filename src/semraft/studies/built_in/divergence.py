"""The studies that test what makes RAFT's upsampling collapse (docs/findings.md)."""

from semraft.config import changed, with_terms
from semraft.config.recipes import RECIPES, STUDY, with_original_bugs
from semraft.studies.study import Study
from semraft.training.faults.fault_config import HALF_SOFTMAX, UNSCALED_MASK

_BASE = changed(
    STUDY,
    data={
        "train": "world",
        "validation": ("world",),
        "validation_pairs": 16,
        "crop": (192, 512),
        # The scenes have VIPER's size and speed, because the softmax's rounding noise grows with the motion.
        "world": {"size": (1080, 1920), "interval_s": 0.2, "photographs": True, "scenes": 600},
        "augment": {
            "scale_probability": 1.0,
            "stretch_probability": 1.0,
            "hue_turns": 0.0,
            "asymmetric_probability": 0.0,
            "eraser_probability": 0.0,
        },
    },
    loss={"normalize": "all"},
    model={"arch": "auto", "weights": "raft-sintel.pth"},
    # From step 500 to 5000, the cycle's mean rate is 4e-4, at which the collapse was observed.
    optim={"steps": 12_000, "batch": 3, "learning_rate": 5e-4, "warm_up_frac": 0.04},
    precision="float16",
    validation_updates=12,
    log_every=250,
    validate_every=1000,
    saved_pairs=2,
)
_V1 = with_terms(_BASE, "semantic-v1:1")
_OF_V1 = ("v1-mean-all", "v1-broadcast-mask")
"""The mean and the mask of V1 in the original code."""

DIVERGENCE = Study(
    name="divergence",
    about="the collapse of RAFT large with the original code, and without each of its three ingredients; "
    "needs a GPU and raft-sintel.pth, but no dataset",
    question="Which of V1, a softmax in float16 and the missing factor 0.25 does the divergence need?",
    variants={
        "base": changed(_BASE, altered=(HALF_SOFTMAX,)),
        "as-committed": changed(_V1, altered=(*_OF_V1, HALF_SOFTMAX, UNSCALED_MASK)),
        "exact-softmax": changed(_V1, altered=(*_OF_V1, UNSCALED_MASK)),
        "with-factor": changed(_V1, altered=(*_OF_V1, HALF_SOFTMAX)),
        "without-v1": changed(_BASE, altered=(HALF_SOFTMAX, UNSCALED_MASK)),
    },
    base="base",
    seeds=(0, 1, 2),
    may_differ=("loss", "altered"),
)

_, _AS_IT_WAS = with_original_bugs(RECIPES["viper-baseline"].config)
_CONTINUED = changed(
    _AS_IT_WAS, altered=(*_AS_IT_WAS.altered, UNSCALED_MASK), precision="float16", validate_every=1000
)

VIPER_SOFTMAX = Study(
    name="viper-softmax",
    about="the original code with V1, and its softmax in float32 or float16; continues an old checkpoint",
    question="Does the original code with V1 diverge only if its softmax is computed in float16?",
    variants={
        "softmax-float32": _CONTINUED,
        "softmax-float16": changed(_CONTINUED, altered=(*_CONTINUED.altered, HALF_SOFTMAX)),
    },
    base="softmax-float32",
    seeds=(0, 1, 2),
    may_differ=("altered",),
)
