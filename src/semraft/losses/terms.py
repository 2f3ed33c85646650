"""The auxiliary loss terms by name, and the checks that run before the first step."""

from collections.abc import Collection
from dataclasses import replace

from semraft.config import LossConfig, TermConfig
from semraft.losses.auxiliary_term import PASSES, Term, check_options
from semraft.losses.boundary import BOUNDARY_WEIGHT
from semraft.losses.class_weight import CLASS_WEIGHT
from semraft.losses.label_consistency import LABEL_DISTANCE, LABEL_WARP, SIGNED_DISTANCE
from semraft.losses.matching import MATCHING
from semraft.losses.motion import MOTION_MODEL
from semraft.losses.occlusion_head import OCCLUSION
from semraft.losses.photometric import CENSUS
from semraft.losses.segmentation import SEGMENTATION, TEMPORAL_CONSISTENCY
from semraft.losses.self_supervised import TRANSFORM_CONSISTENCY, ZERO_FORCING
from semraft.losses.smoothness import GRADIENT_MATCHING, SEMANTIC_V1, SMOOTHNESS
from semraft.system.notices import option

TERMS: dict[str, Term] = {
    "semantic-v1": SEMANTIC_V1,
    "smoothness": SMOOTHNESS,
    "gradient-matching": GRADIENT_MATCHING,
    "motion-model": MOTION_MODEL,
    "label-warp": LABEL_WARP,
    "label-distance": LABEL_DISTANCE,
    "signed-distance": SIGNED_DISTANCE,
    "census": CENSUS,
    "boundary-weight": BOUNDARY_WEIGHT,
    "matching": MATCHING,
    "segmentation": SEGMENTATION,
    "temporal-consistency": TEMPORAL_CONSISTENCY,
    "occlusion": OCCLUSION,
    "zero-forcing": ZERO_FORCING,
    "transform-consistency": TRANSFORM_CONSISTENCY,
    "class-weight": CLASS_WEIGHT,
}


def needed_passes(config: LossConfig) -> frozenset[str]:
    """Return the fields of a prediction that the terms read and that need an additional forward pass."""
    return PASSES.intersection(
        field for chosen in config.terms for field in TERMS[chosen.name].needed_heads(chosen)
    )


def check_terms(
    config: LossConfig, provides: dict[str, frozenset[str]], heads: frozenset[str] = frozenset()
) -> None:
    """Raise a ValueError unless each loss term exists, is listed once, and has the inputs that it needs.

    Args:
        provides: The optional sample fields of each dataset.
        heads: The optional fields of a prediction that the network returns.
    """
    for dataset, fields in provides.items():
        if config.occluded == "leave-out" and {"occluded1", "valid_noc"}.isdisjoint(fields):
            raise ValueError(
                f"{option('loss.occluded', 'leave-out')} needs occluded1 or valid_noc, and dataset "
                f"{dataset!r} has neither: use {option('loss.occluded', 'keep')}, or train on other data"
            )
    names = [chosen.name for chosen in config.terms]
    name_of_scalar: dict[str, str] = {}
    for chosen in config.terms:
        if chosen.name not in TERMS:
            raise ValueError(f"unknown loss term {chosen.name!r}: choose from {', '.join(TERMS)}")
        if names.count(chosen.name) > 1:
            raise ValueError(f"loss term {chosen.name!r} is given twice")
        term = TERMS[chosen.name]
        other = name_of_scalar.setdefault(term.scalar, chosen.name)
        if other != chosen.name:
            raise ValueError(
                f"loss terms {other!r} and {chosen.name!r} are both logged as {term.scalar}: give the "
                "plugin's term another `scalar`"
            )
        check_options(term, chosen)
        for dataset, fields in provides.items():
            missing = [need for need in term.needed_fields(chosen) if need not in fields]
            if missing:
                remedy = suggest_option(term, chosen, fields)
                raise ValueError(
                    f"loss term {chosen.name!r} needs {' and '.join(missing)}, which dataset {dataset!r} "
                    f"does not have: remove the term, {remedy}or train on other data"
                )
        lacking = [need for need in term.needed_heads(chosen) if need not in heads | PASSES]
        if lacking:
            raise ValueError(
                f"loss term {chosen.name!r} needs {' and '.join(lacking)}, which the network does not "
                f"return: remove the term, or add the head with {option('model.heads')}"
            )


def suggest_option(term: Term, chosen: TermConfig, provided_fields: Collection[str]) -> str:
    """Name the option with which a term needs fewer of the missing fields, or return an empty string."""
    if "occluded1" in term.needed_fields(chosen) and "occluded1" not in provided_fields:
        return "choose mask=flow or mask=forward-backward, "
    simpler = {"mask=none": replace(chosen, mask="none"), "boundary=class": replace(chosen, boundary="class")}
    for text, alternative in simpler.items():
        is_allowed = text.partition("=")[0] in term.place and alternative.mask not in term.refused_masks
        if is_allowed and all(need in provided_fields for need in term.needed_fields(alternative)):
            return f"choose {text}, "
    return ""
