"""The experiments of release 0.21.0 open. Its lower rates also lowered the weight decay."""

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
