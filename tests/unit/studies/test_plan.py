"""The jobs of a study."""

from pathlib import Path

import pytest

from semraft.config import RunConfig, changed, load_config, with_terms
from semraft.studies.plan import prepare, prepare_initial
from semraft.studies.study import Study


@pytest.mark.parametrize(("classes", "of_initial"), [("native", "auto"), ("common", "common")])
def test_initial_weights_are_scored_without_asking_to_learn_native_classes(
    tmp_path: Path, classes: str, of_initial: str
) -> None:
    model = {"arch": "small", "weights": "small", "heads": ("segmentation",)}
    config = with_terms(changed(RunConfig(), model=model, data={"classes": classes}), "segmentation:1")
    study = Study(name="own", about="", variants={"base": config}, base="base", seeds=(0,))

    (trained,) = prepare(study, tmp_path)
    (initial,) = prepare_initial(study, [trained])

    assert load_config(trained.config).data.classes == classes
    assert load_config(initial.config).data.classes == of_initial
