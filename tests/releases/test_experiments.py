"""The experiments of earlier releases open. In 0.21.0, the lower rates also lowered the weight decay."""

import pytest

from semraft.results.diagnosis.diagnose import diagnose
from tests.releases.archives import unpack


def test_only_the_repetitions_that_changed_one_thing_count(tmp_path):
    unpack("0.21.0-experiments", tmp_path)
    assert list(tmp_path.glob("run/experiments/*/runs/rate-0.1-seed0/metrics.jsonl"))
    experiments = diagnose(tmp_path / "run").experiments
    errors = {result.change.name: result.error for result in experiments.results}
    assert errors.keys() == {"unchanged", "iterations-1", "iterations-4", "other-batches", "without-matching"}
    assert errors["unchanged"] == experiments.stretch.failed
    assert {"no-decay", "rate-0.1"} <= {change.name for change in experiments.pending}
    assert not experiments.cause


@pytest.mark.parametrize("release", ["0.22.0", "0.23.0"])
def test_later_experiments_keep_their_cause(release, tmp_path):
    unpack(f"{release}-experiments", tmp_path)
    experiments = diagnose(tmp_path / "run").experiments
    assert "no-decay" in {result.change.name for result in experiments.results}
    assert not experiments.pending
    assert "decay" in experiments.cause
