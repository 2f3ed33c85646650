"""Each function that a result executes counts for that result, unless its folder never acts."""

import inspect
import re
import sys
from contextlib import contextmanager
from pathlib import Path

import numpy as np
import pytest
import torch
from PIL import Image

import semraft
from semraft.cli.main import run
from semraft.config.json_files import read_settings
from semraft.models.trained_code import layers_of
from semraft.runs.code import scope_of
from semraft.storage.code_scope import EVALUATION, NETWORK, PREDICTION, TRAINING
from semraft.storage.own_code import NEVER_ACTS, PACKAGE
from tests.e2e.small_study import enter, environment
from tests.unit.storage.edited_source import edit_source

pytestmark = [pytest.mark.extended, pytest.mark.usefixtures("own_imports")]

TRAIN = (
    "train world-semantic-v1 --optim.steps 1 --optim.batch 1 --data.world.size 64 96 --data.crop 64 96 "
    "--data.world.scenes 2 --data.validation-pairs 1 --data.workers 0 --num-updates 2 "
    "--validation-updates 2 --weights small --out run"
)


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    enter(tmp_path, monkeypatch)


@contextmanager
def recording():
    """Yield the functions of semraft that start in any thread, as keys of `Edits`. Imports are left out."""
    keys = set()

    def record(code, offset):
        file = Path(code.co_filename)
        if file.is_relative_to(PACKAGE) and code.co_flags & inspect.CO_OPTIMIZED and code.co_name[0] != "<":
            keys.add(f"{file.relative_to(PACKAGE).as_posix()}:{code.co_qualname.partition('.<')[0]}")
        return sys.monitoring.DISABLE

    tool, start = sys.monitoring.PROFILER_ID, sys.monitoring.events.PY_START
    sys.monitoring.use_tool_id(tool, "executed code")
    sys.monitoring.register_callback(tool, start, record)
    sys.monitoring.set_events(tool, start)
    sys.monitoring.restart_events()
    try:
        yield keys
    finally:
        sys.monitoring.free_tool_id(tool)


def assert_counted(executed, scope, sample):
    assert any(key.startswith(sample) for key in executed)
    acting = {key for key in executed if not key.startswith(NEVER_ACTS) and "__annotate__" not in key}
    # Loading builds other networks to recognize its weights, so only a constructor's file must count.
    acting = {re.sub(r"\w+\.__init__$", "", key) for key in acting}
    assert acting - scope.select(dict.fromkeys(acting, "edited")).keys() == set()


def test_training():
    with recording() as executed:
        assert run(TRAIN.split()) == 0
    scope = scope_of(environment("run"), read_settings(Path("run/config.json"))["loss.terms"])
    assert_counted(executed, scope, "losses/smoothness.py")


def test_evaluation():
    command = "evaluate small --dataset world --size 64 96 --pairs 1 --json scores.json"
    with recording() as executed:
        assert run(command.split()) == 0
    assert_counted(executed, EVALUATION, "metrics/")


def test_prediction():
    texture = np.random.default_rng(0).integers(0, 256, (16, 24, 3), np.uint8).repeat(4, 0).repeat(4, 1)
    Path("frames").mkdir()
    for number in range(3):
        Image.fromarray(np.roll(texture, 2 * number, 1)).save(f"frames/{number}.png")
    with recording() as executed:
        assert run(["predict", "frames", "--out", "out"]) == 0
    assert_counted(executed, PREDICTION.using(layers_of(semraft.load())), "inference/estimator/")


@pytest.mark.parametrize("build", [semraft.raft_large, semraft.sea_raft_s])
def test_a_network(build):
    network = build().eval()
    with recording() as executed, torch.no_grad():
        network(*255 * torch.rand(2, 1, 3, 64, 96), 1)
    executed = {key for key in executed if key.startswith(("models/", "ops/"))}
    assert_counted(executed, NETWORK.using(layers_of(network)), "models/correlation.py")


@pytest.mark.parametrize(
    "key", ["ops/fetch.py:distance", "ops/mixture.py:census", "models/update.py:convnext"]
)
def test_a_word_in_the_name_of_an_edit_does_not_take_it_out_of_a_scope(key):
    assert NETWORK.select({key: "edited"}) == TRAINING.select({key: "edited"}) == {key: "edited"}


def test_an_edit_that_calls_a_loss_makes_it_count(monkeypatch):
    edit = {"losses/smoothness.py:": "edited"}
    assert TRAINING.select(edit) == {}
    edit_source(monkeypatch, "losses/objective.py", "from semraft.losses.smoothness import SEMANTIC_V1")
    assert TRAINING.select(edit) == edit
