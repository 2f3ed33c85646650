"""A run keeps the start and the finish of its initial weights, but comparisons do not use them."""

import shutil

import pytest

import semraft
from semraft.cli import main
from semraft.models.running.comparison import equalize
from semraft.models.running.settings import Settings
from semraft.runs.scores import read_scores

SIZE = 64, 96
OPTIONS = {
    "model": {"weights": "small"},
    "data": {"crop": SIZE, "workers": 0, "validation_pairs": 2, "world": {"size": SIZE, "scenes": 2}},
    "num_updates": 2,
    "validation_updates": 2,
    "precision": "float32",
    "device": "cpu",
}


@pytest.fixture(scope="module")
def run(tmp_path_factory):
    folder = tmp_path_factory.mktemp("study") / "base-seed0"
    semraft.train("world-base", folder, optim={"steps": 1, "batch": 1}, **OPTIONS)
    return folder


@pytest.mark.extended
def test_a_run_keeps_the_settings_also_after_resuming(run, tmp_path):
    extended = shutil.copytree(run, tmp_path / "extended")
    assert main.run(["train", "--resume", str(extended), "--extend", "1"]) == 0
    for weights in (run, run / "checkpoints" / "best.pt", extended):
        model = semraft.load(weights)
        assert (model.validation_start, model.validation_finish) == ("coarse", "rigid")


@pytest.mark.extended
@pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
def test_validation_and_the_scores_of_a_study_show_the_network_itself(run):
    options = {"split": "val", "size": SIZE, "pairs": 2}
    alone = semraft.evaluate(run, "world", **options)
    (in_study,) = semraft.evaluate(run.parent, "world", **options).values()
    assert (alone.start, alone.finish) == ("coarse", "rigid")
    assert (in_study.start, in_study.finish, in_study.unlike_validation) == ("zero", "none", "")
    validated = next(score for score in read_scores(run)[1] if score.split == "world-val")
    assert in_study.metrics["epe"] == pytest.approx(validated.error, abs=1e-3)


@pytest.mark.parametrize(
    ("stored", "common"), [(("float32", "bfloat16"), "float32"), (("bfloat16", "bfloat16"), "bfloat16")]
)
def test_weights_that_are_scored_together_get_one_precision(stored, common):
    settings = {
        name: Settings(num_updates=2, precision=precision, start="zero", finish="none")
        for name, precision in zip("ab", stored, strict=True)
    }
    equal, _ = equalize(dict.fromkeys("ab", semraft.raft_tiny()), settings)
    assert [setup.precision for setup in equal.values()] == [common, common]
