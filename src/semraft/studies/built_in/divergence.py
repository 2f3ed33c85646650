"""The divergence studies, which test why training with V1 can get worse where the base loss does not.

docs/findings.md has the conclusions, and benchmarks/results/divergence.md has the other findings.
"""

from dataclasses import replace

from semraft.config import RunConfig, changed, with_terms
from semraft.config.recipes import RECIPES
from semraft.runs.study_layout import START
from semraft.studies.study import Study

_SEEDS = (0, 1, 2)
_EIGHT = tuple(range(8))


def _from_start(recipe: str) -> RunConfig:
    """Start a recipe from its seed's checkpoint, without `fixed-draws`, which makes all seeds identical."""
    config = RECIPES[recipe].config
    altered = tuple(name for name in config.altered if name != "fixed-draws")
    return changed(config, model={"weights": START}, altered=altered)


_BASE = _from_start("world-divergence-base")
_BASES = {
    "base": _BASE,
    "base-all-pixels": changed(_BASE, loss={"normalize": "all"}),
    "base-repaired": changed(_BASE, altered=("broadcast-flow-mask",)),
    "base-zero-targets": changed(_BASE, altered=("as-zero",)),
    "base-huge-targets": changed(_BASE, altered=("as-65504",)),
    "base-gamma-085": changed(_BASE, loss={"gamma": 0.85}),
    "base-gamma-1": changed(_BASE, loss={"gamma": 1.0}),
    "base-updates-8": changed(_BASE, num_updates=8, validation_updates=8),
}
"""The variants without V1. Each variant with V1 is compared with the otherwise identical base."""
_V1 = {
    # Each of these has one bug of the original code.
    "v1-grey-labels": ("base", "0.5", "grey-labels"),
    "v1-all-pixels": ("base-all-pixels", "1", "v1-mean-all"),
    "v1-broadcast-mask": ("base", "0.5", "v1-broadcast-mask"),
    "v1-repaired": ("base-repaired", "0.5"),
    "v1-zero-targets": ("base-zero-targets", "0.5"),
    "v1-huge-targets": ("base-huge-targets", "0.5"),
    # V1 at harmful weights, with one suspected cause changed at a time.
    "v1-2": ("base", "2"),
    "v1-5": ("base", "5"),
    "v1-5-learning-rate": ("base", "5,schedule=learning-rate"),
    "v1-5-exact": ("base", "5,mask=exact"),
    "v1-5-forward-backward": ("base", "5,mask=forward-backward"),
    "v1-exact": ("base", "0.5,mask=exact"),
    "v1-5-gamma-085": ("base-gamma-085", "5"),
    "v1-5-gamma-1": ("base-gamma-1", "5"),
    "v1-5-updates-8": ("base-updates-8", "5"),
}
"""For each variant: its base variant, the weight and options of V1, and alterations that affect only V1."""
_CURES = {
    # V1 without its bias, at the same weight: relative to the ground truth's differences, or of second order.
    "gradient-matching-5": ("gradient-matching:5,mask=same-label", {}),
    "second-order-5": ("smoothness:5,order=2,mask=same-label", {}),
    # Safeguards against a harmful term, at the same weight.
    "v1-5-gate": ("semantic-v1:5", {"combine": "gate"}),
    "v1-5-project": ("semantic-v1:5", {"combine": "project"}),
    "v1-5-cap": ("semantic-v1:5", {"share_cap": 0.05}),
    "v1-5-flow-loss": ("semantic-v1:5,schedule=flow-loss", {}),
    "v1-5-decay": ("semantic-v1:5,schedule=decay", {}),
    "v1-5-uncertainty": ("semantic-v1:5,modulation=uncertainty", {}),
    "v1-5-exact-learning-rate": ("semantic-v1:5,mask=exact,schedule=learning-rate", {}),
}
"""The loss term of each variant, and further fields of its `LossConfig`."""
_MAIN = ("base", "v1", "v1-5", "v1-exact", "gradient-matching-5", "v1-5-cap")


def _start(name: str, base: RunConfig, seeds: tuple[int, ...]) -> Study:
    """Return the study that trains the initial weights of each seed from scratch, on the scenes of `base`."""
    return Study(
        name=name,
        about="the initial weights of a divergence study: world-base, trained from scratch on its scenes",
        variants={"base": changed(RECIPES["world-base"].config, data={"world": base.data.world})},
        base="base",
        seeds=seeds,
    )


DIVERGENCE = Study(
    name="divergence",
    about="the original code's other bugs and the safeguards, with a softmax in float32; several hours; to "
    "test the divergence itself (docs/findings.md), run viper with --only as-committed-base,as-committed",
    question="Does semantic smoothness V1 make training worse, and under which conditions?",
    experiment=True,
    variants={
        "base": _BASE,
        "v1": _from_start("world-divergence-v1"),
        "as-it-was-base": _from_start("world-as-it-was-base"),
        "as-it-was": _from_start("world-as-it-was"),
        **_BASES,
        **{
            variant: changed(
                with_terms(_BASES[base], f"semantic-v1:{options}"), altered=(*_BASES[base].altered, *bugs)
            )
            for variant, (base, options, *bugs) in _V1.items()
        },
        **{variant: changed(with_terms(_BASE, term), loss=loss) for variant, (term, loss) in _CURES.items()},
    },
    base="base",
    seeds=_SEEDS,
    may_differ=("loss", "altered", "num_updates", "validation_updates"),
    against={variant: base for variant, (base, *_) in _V1.items() if base != "base"}
    | {"as-it-was": "as-it-was-base"},
    start=_start("divergence-start", _BASE, _SEEDS),
)

DIVERGENCE_SEEDS = replace(
    DIVERGENCE,
    name="divergence-seeds",
    about="the main variants of the divergence study with more seeds: V1 at the weights 0.5 and 5, and "
    "the safeguards; several hours",
    variants={
        **{variant: DIVERGENCE.variants[variant] for variant in _MAIN},
        # Excludes movable objects, the only region where V1 with the exact mask was worse than base.
        "v1-exact-static": with_terms(_BASE, "smoothness:0.5,order=1,mask=exact,where=static"),
    },
    seeds=_EIGHT,
    against={},
    start=_start("divergence-seeds-start", _BASE, _EIGHT),
)
