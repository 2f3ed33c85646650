"""Every built-in study gets its report, with runs that have its configurations and made-up scores."""

import json
from dataclasses import replace

import pytest

from semraft.config import changed
from semraft.studies.experiments.catalog import STUDIES
from semraft.studies.plan import prepare, prepare_initial
from semraft.studies.runner import report
from semraft.studies.study import START, with_seeds
from tests.helpers import combinations_of
from tests.unit.results.analysis.fake_runs import make_environment, make_run

WITH_TWO_SEEDS = ("viper", "viper-mini", "movers")
"""A study without a start, one with a shared start, and one with a start for each seed."""
IN_CI = [(name, 2 if name in WITH_TWO_SEEDS else 1) for name in STUDIES]


def write_runs(study, folder):
    """Plan a study as its runner does, and write the run of each job."""
    jobs = prepare(study, folder)
    for number, job in enumerate([*prepare_initial(study, jobs), *jobs]):
        config = replace(study.job_config(job.variant, job.seed), output=str(job.run))
        if job.start:
            config = changed(config, model={"weights": str(job.start)})
        make_run(
            job.run,
            config=config,
            epe=2 + number / 100,
            steps=(job.steps,) if job.steps else (),
            validated=(job.steps,),
            environment=make_environment(seed=job.seed),
        )


def check_report(study, folder):
    """Check that a study and its starts compare each variant with a reference of the same length."""
    if study.start:
        check_report(study.start, folder / START)
    write_runs(study, folder)
    report(folder, study, details=False)
    assert (folder / "report.html").is_file()
    summary = json.loads((folder / "summary.json").read_text("utf-8"))
    assert summary["variants"] == {name: list(study.seeds) for name in study.variants}
    steps = {name: config.optim.steps for name, config in study.variants.items()}
    references = {name: study.against.get(name, study.base) for name in steps if name != study.base}
    expected = {(name, other) for name, other in references.items() if steps[name] == steps[other]}
    assert {(result["variant"], result["against"]) for result in summary["verdict"]["results"]} == expected


@pytest.mark.extended
@pytest.mark.parametrize(("name", "seeds"), combinations_of(STUDIES, (1, 2), short=IN_CI))
def test_a_built_in_study_gets_its_comparisons_and_its_report(name, seeds, tmp_path):
    study = STUDIES[name]
    check_report(with_seeds(study, study.seeds[:seeds]), tmp_path)
