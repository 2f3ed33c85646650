"""The fast step gives the results of the eager one, and a run does not rely on it otherwise."""

import json
import shutil
import subprocess
import sys
from dataclasses import replace

import pytest
import torch

import semraft
from semraft.config import changed, with_terms
from semraft.data.block import block_of
from semraft.losses.auxiliary_term import TermInputs
from semraft.losses.terms import TERMS
from semraft.models import memory
from semraft.ops.kernels import regions
from semraft.system.notices import SemraftWarning
from semraft.training import fast_step, loop, plan, step_trial
from semraft.training.request import RunRequest
from semraft.training.state import initial_state
from semraft.training.step import training_step
from tests.unit.training.tiny_run import CONFIG, last

pytestmark = pytest.mark.extended

COMPILED = replace(CONFIG, compile="always")
needs_compiler = pytest.mark.skipif(not shutil.which("g++"), reason="torch.compile needs g++ on a CPU")


def results_of(*arguments):
    done = subprocess.run(
        [sys.executable, "-m", "tests.compiled_steps", *arguments], capture_output=True, text=True
    )
    assert done.returncode == 0, done.stderr
    results = json.loads(done.stdout)
    assert results.get("form", "compiled") == "compiled", done.stderr
    return results


@pytest.mark.slow
def test_a_new_rate_and_a_new_weight_act_without_another_compilation():
    results = results_of("new_scalars")
    first, second = results["graphs"]
    assert 5 <= first == second <= 12  # The three iterations share their graphs.
    assert results["weight"] == pytest.approx(7, rel=1e-3)
    assert results["moved"] == 0


@needs_compiler
def test_inductor_follows_the_eager_step_on_different_batches():
    """To save time, only the flow loss and the upsampling are compiled. Surgery takes two backward passes."""
    results = results_of("inductor_with_surgery")
    assert results["loss"] < 1e-3
    assert results["gradient"] < 1e-2


@pytest.mark.slow
@pytest.mark.parametrize(
    "case",
    [
        "all_terms",
        *(f"network {arch} float32" for arch in ("small", "large", "sea-raft-s")),
        pytest.param("inductor", marks=needs_compiler),
    ],
)
def test_each_region_is_one_graph_with_the_eager_gradient(case):
    """The eager step has Winograd's convolutions, and a ReLU near zero amplifies their rounding."""
    results = results_of(*case.split())
    assert results["loss"] < 1e-3
    assert results["gradient"] < 1e-2


@pytest.mark.slow
def test_padded_channels_change_only_the_rounding():
    results = results_of("network", "tiny", "bfloat16")
    assert results["loss"] < 1e-2
    assert results["gradient"] < 0.1


@pytest.mark.slow
@needs_compiler
def test_fused_kernels_keep_the_roundings_to_half_precision():
    results = results_of("roundings")
    eager_error, compiled_error = results["softmax"]
    assert compiled_error == pytest.approx(eager_error, rel=0.05)
    assert eager_error > 1e-3
    assert results["parts"] < 2**-8


def forms_of(run):
    steps = json.loads((run / "environment.json").read_text("utf-8"))["steps"]
    return [(entry["after_step"], entry["form"]) for entry in steps]


def with_wrong_loss(function, *arguments, **options):
    result = function(*arguments, **options)
    return 1.1 * result if getattr(function, "__name__", "") == "sequence_values" else result


def with_wrong_gradient(function, *arguments, **options):
    result = function(*arguments, **options)
    return (
        result.detach() + 2 * (result - result.detach())
        if getattr(function, "__name__", "") == "features"
        else result
    )


def without_compiler(function, *arguments, **options):
    raise RuntimeError("no compiler\nmore details")


@pytest.fixture(scope="module")
def eager(tmp_path_factory):
    return loop.train(
        RunRequest(changed(CONFIG, optim={"ema": 0.9}), tmp_path_factory.mktemp("eager") / "run")
    )


@pytest.mark.parametrize(
    ("call", "reason"),
    [
        (with_wrong_loss, "flow_loss differs"),
        (with_wrong_gradient, "gradient"),
        (without_compiler, r"no compiler\)$"),
    ],
)
def test_a_run_continues_eagerly_as_if_nothing_had_been_tried(call, reason, eager, tmp_path, monkeypatch):
    monkeypatch.setattr(fast_step, "compile_regions", lambda: call)
    with pytest.warns(SemraftWarning, match=f"eager step.*{reason}"):
        loop.train(RunRequest(changed(COMPILED, optim={"ema": 0.9}), tmp_path))
    assert forms_of(tmp_path) == [(0, "eager")]
    assert "eager step" in (tmp_path / "environment.json").read_text("utf-8")
    for part in ("model", "unaveraged"):
        torch.testing.assert_close(last(tmp_path)[part], last(eager)[part], rtol=0, atol=0)


def test_a_trial_that_fails_in_its_update_leaves_the_loss_scaler_usable(monkeypatch):
    def fail_once(*_):
        monkeypatch.undo()
        raise torch.OutOfMemoryError("CUDA out of memory")

    state = initial_state(CONFIG, torch.device("cpu"))
    state.scaler = torch.amp.GradScaler("cpu", init_scale=4.0)
    batch = block_of([semraft.open_dataset("world", size=(64, 64))[0]]).on(torch.device("cpu"))
    monkeypatch.setattr(fast_step, "compile_regions", lambda: regions._call)
    monkeypatch.setattr(state.optimizer, "step", fail_once)
    with pytest.warns(SemraftWarning, match="eager step.*out of memory"):
        result = training_step(
            state, batch, CONFIG, fast_step=fast_step.FastStep(form="compiled", loss=CONFIG.loss)
        )
    assert result.row.pulse["optimizer_steps"] == 1


def test_the_fast_step_waits_until_every_term_has_its_weight(tmp_path, monkeypatch):
    def call(function, *arguments, **options):
        compiled_steps.add(len((tmp_path / "pulse.jsonl").read_text("utf-8").splitlines()) + 1)
        return regions._call(function, *arguments, **options)

    compiled_steps = set()
    monkeypatch.setattr(fast_step, "compile_regions", lambda: call)
    loop.train(
        RunRequest(changed(with_terms(COMPILED, "smoothness:share=0.2"), optim={"steps": 10}), tmp_path)
    )
    assert compiled_steps == {9, 10}


def test_a_run_records_each_change_of_its_choices(tmp_path):
    config = replace(CONFIG, validate_every=1)
    loop.train(RunRequest(config, tmp_path, stop_after=1))
    loop.train(RunRequest(config, tmp_path, resume=True, stop_after=2))
    loop.train(RunRequest(replace(config, kernels="plain"), tmp_path, resume=True))
    choices = {"form": "eager", "recompute": "ends", "lookup": "all-pairs"}
    assert json.loads((tmp_path / "environment.json").read_text("utf-8"))["steps"] == [
        {"after_step": 0, **choices, "kernels": "numba"},
        {"after_step": 2, **choices, "kernels": "plain"},
    ]


def test_a_plan_applies_only_to_the_training_passes(monkeypatch):
    config = changed(CONFIG, data={"crop": (256, 512)})
    state = initial_state(config, torch.device("cpu"))
    monkeypatch.setattr(memory, "free_bytes", lambda device: 10**6)
    monkeypatch.setattr(plan, "largest_over_processes", lambda value: 2)  # This device holds no values.
    monkeypatch.setattr(plan, "choose_kernels", lambda *_: "some kernels")
    with plan.following_plan(state.model, plan.plan_steps(state, config, torch.device("meta"), 4)):
        assert (state.model.recompute, state.model.correlation) == ("everything", "on-demand")
    assert (state.model.recompute, state.model.correlation) == ("auto", "auto")


def form_on_a_gpu(monkeypatch, config=CONFIG, steps=5000, edit=None):
    monkeypatch.setattr(plan, "_fix_recompute", lambda *_: "nothing")
    monkeypatch.setattr(plan, "_fix_lookup", lambda *_: ("all-pairs", "triton"))
    monkeypatch.setattr(plan, "find_edits", lambda: {edit: "0123"} if edit else {})
    state = initial_state(config, torch.device("cpu"))
    return plan.plan_steps(state, config, torch.device("cuda"), steps)["form"]


@pytest.mark.parametrize(
    "edit", ["inference/estimator/step.py:step", "cli/main.py:run", "data/augment.py:augment"]
)
def test_an_edit_outside_the_step_keeps_the_capture(edit, monkeypatch):
    assert form_on_a_gpu(monkeypatch, COMPILED, edit=edit) == "captured"


def test_an_edit_of_the_step_is_named(monkeypatch):
    with pytest.warns(SemraftWarning, match=r"not captured.*training/step\.py"):
        assert form_on_a_gpu(monkeypatch, COMPILED, edit="training/step.py:run_step") == "compiled"


def test_a_short_run_says_why_it_is_not_compiled(monkeypatch, as_command, capsys):
    assert form_on_a_gpu(monkeypatch, replace(CONFIG, compile="auto"), steps=50) == "eager"
    assert "--compile always" in capsys.readouterr().err


@pytest.fixture(scope="module")
def all_terms():
    """Return a run with every term, each at the start of a long ramp, and a batch on which they all act."""
    config = changed(COMPILED, model={"heads": ("occlusion", "segmentation")}, num_updates=1)
    config = with_terms(config, *(f"{name}:0.2,ramp=1000" for name in TERMS))
    pairs = semraft.open_dataset("world", split="val", size=(64, 96))
    return config, semraft.collate([pairs[0], pairs[1]])


@pytest.mark.parametrize("part", ["value", "gradient"])
def test_the_trial_finds_a_wrong_sign_in_each_term(part, all_terms, monkeypatch):
    def with_wrong_signs(function, *arguments, **options):
        result = function(*arguments, **options)
        if not (arguments and isinstance(arguments[0], TermInputs)):
            return result
        return -result if part == "value" else 2 * result.detach() - result

    def list_differences(*trials):
        differences = step_trial.relative_differences(*trials)
        rejected.update(name for name, difference, tolerance in differences if difference > tolerance)
        return step_trial.describe_difference(*trials)

    config, batch = all_terms
    rejected = set()
    monkeypatch.setattr(fast_step, "compile_regions", lambda: with_wrong_signs)
    monkeypatch.setattr(fast_step, "describe_difference", list_differences)
    step = fast_step.FastStep(form="compiled", loss=config.loss)
    training_step(initial_state(config, torch.device("cpu")), batch, config, fast_step=step)
    assert step.form == "eager"
    assert rejected >= {TERMS[name].scalar if part == "value" else f"gradient of {name}" for name in TERMS}
