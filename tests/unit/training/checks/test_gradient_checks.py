"""A term whose gradient is not finite, or has no share, is named before it wastes a run."""

from pathlib import Path

import pytest

from semraft.cli.main import run

pytestmark = pytest.mark.extended

PLUGIN = """
import itertools, semraft

calls = itertools.count()

def root(inputs, *, after: int = 0):
    return (0 * inputs.prediction.flow + (next(calls) < after)).sqrt().mean()[None]

TERMS = dict(root=semraft.Term(values=root))
"""
TRAIN = (
    "train world-base --out run --data.world.size 64 64 --data.crop 64 64 --data.workers 0 --optim.batch 1 "
    "--num-updates 1 --optim.steps 40 --data.validation --loss.terms"
)


@pytest.fixture(autouse=True)
def beside_the_plugin(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("roots.py").write_text(PLUGIN, "utf-8")


@pytest.mark.parametrize("term", ["root:1,ramp=20", "root:share=0.2,measure-after=20", "root:1,after=2"])
def test_a_gradient_that_is_not_finite_is_blamed_on_its_term(term, capsys):
    is_late = ",after" in term
    assert run(f"{TRAIN} smoothness:1 {term} --plugin roots.py".split()) == (1 if is_late else 2)
    error = capsys.readouterr().err.splitlines()[-1]
    assert "gradient of loss term 'root' " in error
    assert "smoothness" not in error
    assert "learning-rate" not in error
    assert Path("run").exists() == is_late


def test_a_share_without_shared_parameters_is_refused_before_the_first_step(capsys):
    assert run(f"{TRAIN} occlusion:share=0.3,measure-after=20 --model.heads warp-occlusion".split()) == 2
    assert "shares no trained parameter" in capsys.readouterr().err
    assert not Path("run").exists()
