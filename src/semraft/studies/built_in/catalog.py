"""The built-in studies."""

from functools import partial
from typing import Any

from semraft.config import RunConfig, changed
from semraft.config.recipes import RECIPES
from semraft.studies.built_in.answer import ANSWER, REAL
from semraft.studies.built_in.divergence import DIVERGENCE, VIPER_SOFTMAX
from semraft.studies.built_in.objects import OBJECTS, objects_and_control
from semraft.studies.built_in.original import ORIGINAL_STUDIES
from semraft.studies.built_in.real_drives import REAL_DRIVES
from semraft.studies.built_in.streets import STREETS
from semraft.studies.study import Study

SMOKE = "smoke"
"""The name of the study that checks an installation in a few minutes."""


_study = partial(Study, base="base", seeds=(0, 1, 2))
"""Creates a study, by default with three seeds and with the variant `base` as its reference."""


def _recipe(name: str, **fields: Any) -> RunConfig:
    """Return the configuration of a recipe, with the changes that `changed` accepts."""
    return changed(RECIPES[name].config, **fields)


def _smoke(recipe: str) -> RunConfig:
    """Shrink a recipe to a run of a few seconds, which tests the pipeline and not the accuracy."""
    return _recipe(
        recipe,
        data={"crop": (64, 96), "validation_pairs": 6, "world": {"size": (80, 128), "scenes": 24}},
        optim={"steps": 20, "batch": 2},
        num_updates=3,
        validation_updates=4,
        log_every=5,
        validate_every=10,
        checkpoint_every=5,
        saved_pairs=4,
    )


_FILES_OBJECTS = objects_and_control(_recipe("files-base"))
"""The optional variants of the study `files`. Not every dataset has people or vehicles."""

STUDIES = {
    study.name: study
    for study in (
        *ORIGINAL_STUDIES,
        VIPER_SOFTMAX,
        OBJECTS,
        STREETS,
        _study(
            name=SMOKE,
            about="check the installation: base and V1 for 20 steps; under three minutes on two cores",
            question="Do training, validation and the report work on this machine?",
            variants={"base": _smoke("world-base"), "semantic-v1": _smoke("world-semantic-v1")},
            seeds=(0, 1),
        ),
        REAL_DRIVES,
        ANSWER,
        REAL,
        DIVERGENCE,
        _study(
            name="files",
            about="base against signed-distance and census losses on your own files, and optionally "
            "against more weight on people and vehicles; needs --data.root",
            question="Do losses that use labels improve flow on this dataset?",
            variants={"base": _recipe("files-base"), "semantic": _recipe("files-semantic"), **_FILES_OBJECTS},
            optional=tuple(_FILES_OBJECTS),
        ),
    )
}
