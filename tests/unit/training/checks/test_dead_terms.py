"""The trial before the first step names the terms that train nothing, and no others."""

import json
from pathlib import Path

import pytest

from semraft.config import changed
from semraft.plugins.registry import use_plugins
from semraft.system.notices import SemraftWarning
from semraft.training import loop
from semraft.training.checks import dead_terms
from semraft.training.request import RunRequest
from tests.unit.training.tiny_run import config_of

PLUGIN = """
import semraft

seen = set()


def rare(inputs):
    seen.add(inputs.batch.ids)
    return (inputs.flows[-1].abs().mean() * (len(seen) > 2))[None]


def labeled(inputs):
    return (inputs.flows[-1][:, 0].abs() * (inputs.labels1 > 0)).mean()[None]


TERMS = {name: semraft.Term(values=labeled, needs=("labels1",)) for name in ("late", "control")}
TERMS["rare"] = semraft.Term(values=rare)
"""


@pytest.mark.extended
def test_a_dead_control_is_named_but_not_a_rare_term_or_one_in_its_warmup(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(dead_terms, "MAX_PAIRS", 4)
    Path("terms.py").write_text(PLUGIN, "utf-8")
    config = config_of("rare:1", "late:share=0.2,measure-after=50", "control:1,labels=none", steps=100)
    with use_plugins("terms.py"), pytest.warns(SemraftWarning, match="'control' has no gradient .* 4 train"):
        loop.train(RunRequest(changed(config, validate_every=1), Path("run"), stop_after=1))
    assert json.loads(Path("run/environment.json").read_text("utf-8"))["terms_without_gradient"] == [
        "control"
    ]
