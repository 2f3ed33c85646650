"""Micro-batches give the gradient of the whole batch, and frozen encoders stay as they are."""

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from torch import Tensor

import semraft
from semraft.cli import main
from semraft.config import RunConfig, changed, with_terms
from semraft.losses.terms import TERMS
from semraft.models.raft import RAFT
from semraft.results.diagnosis.record import RecordReader
from semraft.results.diagnosis.term_symptoms import dead_term
from semraft.sample import FlowBatch
from semraft.training import loop
from semraft.training.request import RunRequest
from semraft.training.state import TrainingState, initial_state
from semraft.training.step import StepResult, training_step
from tests.helpers import collate, make_sample
from tests.unit.training.tiny_run import CONFIG, last

BASE = changed(
    CONFIG, optim={"batch": 6, "clip_norm": 0.0}, model={"recompute": "nothing"}, num_updates=2, log_every=100
)
WITH_HEADS = changed(BASE, model={"heads": ("occlusion", "decoder")})
FIXED = [f"{name}:0.3" for name, term in TERMS.items() if term.has_fixed_mask]
FROM_NETWORK = [f"{name}:0.3" for name, term in TERMS.items() if not term.has_fixed_mask]
CASES = {
    "flow": BASE,
    "fixed masks": with_terms(WITH_HEADS, *FIXED),
    "masks of the flow": with_terms(WITH_HEADS, *FROM_NETWORK),
    "masks of options": with_terms(
        WITH_HEADS,
        "smoothness:0.3,mask=forward-backward",
        "boundary-weight:0.3,mask=predicted",
        "gradient-matching:0.3,labels=decoder,where=things",
    ),
    "few objects": with_terms(BASE, "class-weight:0.3,labels=none,min-frac=0.9"),
    "many objects": with_terms(BASE, "class-weight:0.3,classes=person:3+car+road"),
    "surgery": changed(
        with_terms(BASE, "semantic-v1:30", "census:share=0.2"), loss={"combine": "project", "share_cap": 0.1}
    ),
}
IN_TWO_PROCESSES = ("masks of the flow", "few objects", "many objects", "surgery")
ROUNDING = 1e-10
"""Far above the rounding of float64, and far below the effect of one miscounted pixel."""


def uneven_batch(dtype: torch.dtype = torch.float64, pairs: int = 6) -> FlowBatch:
    """Return pairs with labels in blocks and very different numbers of valid pixels. The first has none."""
    samples = []
    for number in range(pairs):
        sample = make_sample(np.random.default_rng(number), 64, 72)
        blocks = {
            name: np.kron(getattr(sample, name)[:4, :3], np.ones((16, 24), np.uint8))
            for name in ("labels1", "labels2")
        }
        samples.append(replace(sample, valid=sample.valid & (np.arange(72) < 14 * number), **blocks))
    batch = collate(samples)
    return replace(batch, **{name: getattr(batch, name).to(dtype) for name in ("image1", "image2", "flow")})


def one_step(
    config: RunConfig, micro_batch: int, batch: FlowBatch, **options: Any
) -> tuple[TrainingState, StepResult]:
    config = changed(config, optim={"micro_batch": micro_batch})
    state = initial_state(config, torch.device("cpu"))
    state.model.to(batch.image1.dtype).train()
    return state, training_step(state, batch, config, **options)


def flat(gradients: Any) -> Tensor:
    return torch.cat([gradient.flatten() for gradient in gradients if gradient is not None])


def gradient_of(state: TrainingState) -> Tensor:
    return flat(parameter.grad for parameter in state.model.parameters())


def distance(found: Tensor, expected: Tensor) -> float:
    return float((found - expected).norm() / expected.norm())


@pytest.mark.extended
@pytest.mark.parametrize(
    ("case", "sizes"),
    [
        *((case, (4,)) for case in CASES),
        *(pytest.param(case, (1, 2), marks=pytest.mark.slow) for case in CASES),
    ],
)
def test_micro_batches_give_the_gradient_of_the_batch(case: str, sizes: tuple[int, ...]) -> None:
    batch = uneven_batch()
    separate_terms = case == "surgery"
    whole_state, whole = one_step(CASES[case], 0, batch, separate_terms=separate_terms)
    for size in sizes:
        state, result = one_step(CASES[case], size, batch, separate_terms=separate_terms)
        assert distance(gradient_of(state), gradient_of(whole_state)) < ROUNDING
        for name, values in whole.losses.values.items():
            assert distance(result.losses.values[name], values) < ROUNDING, name
        assert distance(result.losses.total, whole.losses.total) < ROUNDING
        assert distance(result.prediction.flow, whole.prediction.flow) < ROUNDING
        for name, gradients in whole.gradients.items():
            assert distance(flat(result.gradients[name]), flat(gradients)) < ROUNDING
        for name, sums in whole_state.term_weights.shares.items():
            assert distance(state.term_weights.shares[name], sums) < ROUNDING


def step_in_process(rank: int, folder: Path) -> None:
    torch.distributed.init_process_group("gloo", f"file://{folder}/store", rank=rank, world_size=2)
    part = uneven_batch().part(slice(3 * rank, 3 * rank + 3))
    for case in IN_TWO_PROCESSES:
        config = changed(CASES[case], optim={"micro_batch": 2})
        state = initial_state(config, torch.device("cpu"))
        state.model.double().train()
        state.share(torch.device("cpu"))
        training_step(state, part, config)
        torch.save(gradient_of(state), folder / f"{case} {rank}")
    torch.distributed.barrier()
    torch.distributed.destroy_process_group()


@pytest.mark.slow
def test_micro_batches_in_two_processes_give_the_gradient_of_the_batch(tmp_path: Path) -> None:
    torch.multiprocessing.spawn(step_in_process, (tmp_path,), nprocs=2)
    for case in IN_TWO_PROCESSES:
        whole = gradient_of(one_step(CASES[case], 0, uneven_batch())[0])
        for rank in (0, 1):
            assert distance(torch.load(tmp_path / f"{case} {rank}"), whole) < ROUNDING


@pytest.mark.extended
@pytest.mark.usefixtures("scaled")
def test_the_monitor_sees_the_whole_batch_with_a_loss_scale() -> None:
    batch = uneven_batch(pairs=3)
    found = []
    for size in (0, 2):
        config = changed(with_terms(BASE, "semantic-v1:0.5"), optim={"micro_batch": size}, num_updates=1)
        state = initial_state(config, torch.device("cpu"))
        state.model.double().train()
        result = training_step(state, batch, config, separate_terms=True)
        observed = [result.row.pulse[name] for name in ("correlation_abs_max", "upsampling_top_weight")]
        found.append([gradient_of(state), flat(result.gradients["flow_loss"]), *observed])
    for whole, split in zip(*found, strict=True):
        assert distance(split, whole) < 1e-6  # The ranges are kept in float32.


@pytest.mark.slow
def test_bfloat16_differs_only_by_its_rounding() -> None:
    config, batch = with_terms(BASE, "semantic-v1:0.5"), uneven_batch(torch.float32)
    exact = gradient_of(one_step(config, 0, batch)[0])
    whole, split = (gradient_of(one_step(replace(config, precision="bfloat16"), n, batch)[0]) for n in (0, 4))
    assert distance(split, exact) < 1.5 * distance(whole, exact)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("term", "passes"),
    [("semantic-v1:1", [2, 1]), ("census:1", [2, 1, 2, 1]), ("smoothness:1,labels=decoder", [2, 1, 2, 1])],
)
def test_only_masks_of_the_network_cost_a_second_forward_pass(
    term: str, passes: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    forward, sizes = RAFT.forward, []

    def counted(model: RAFT, image1: Tensor, *arguments: Any, **options: Any) -> Any:
        sizes.append(len(image1))
        return forward(model, image1, *arguments, **options)

    monkeypatch.setattr(RAFT, "forward", counted)
    one_step(changed(with_terms(WITH_HEADS, term), num_updates=1), 2, uneven_batch(pairs=3))
    assert sizes == passes


@pytest.mark.extended
def test_batch_norm_that_learns_is_reported_and_updated_once_per_micro_batch(tmp_path: Path) -> None:
    config = changed(
        with_terms(CONFIG, "census:1"),
        model={"arch": "large"},
        optim={"steps": 1, "batch": 2, "micro_batch": 1},
        data={"validation": ()},
    )
    with pytest.warns(semraft.SemraftWarning, match="micro_batch=1.*batch norm"):
        loop.train(RunRequest(config, tmp_path))
    tracked = {int(value) for name, value in last(tmp_path)["model"].items() if "num_batches" in name}
    assert tracked == {2}


TINY_RUN = ["--data.crop", "64", "64", "--data.world.size", "64", "72", "--data.validation"]
TINY_RUN += ["--optim.steps", "1", "--num-updates", "1"]


@pytest.mark.extended
@pytest.mark.parametrize(
    "error",
    [torch.OutOfMemoryError("CUDA out of memory"), RuntimeError("DefaultCPUAllocator: can't allocate")],
)
def test_full_memory_names_the_option_that_lets_the_same_command_run(
    error: Exception, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    forward = RAFT.forward

    def small_device(model: RAFT, image1: Tensor, *arguments: Any, **options: Any) -> Any:
        if len(image1) > 1:
            raise error
        return forward(model, image1, *arguments, **options)

    monkeypatch.setattr(RAFT, "forward", small_device)
    command = ["train", "world-base", *TINY_RUN, "--optim.batch", "2", "--output", str(tmp_path)]
    assert main.run(command) == 1
    assert "--optim.micro-batch 1" in capsys.readouterr().err.splitlines()[-1]
    if isinstance(error, torch.OutOfMemoryError):
        command = ["train", "--resume", str(tmp_path)]
    assert main.run([*command, "--optim.micro-batch", "1"]) == 0


PLUGIN = """
import semraft
from semraft.losses.reduction import refinement_means

def own_mean(inputs):
    return inputs.prediction.flow.abs().amax()[None]

def masked(inputs):
    return refinement_means(lambda flows: (flows.abs().sum(2), flows[:, :, 0] > 0), inputs.flows)

TERMS = {"largest": semraft.Term(values=own_mean), "masked": semraft.Term(values=masked)}
"""


@pytest.mark.extended
def test_a_plugin_term_that_does_not_add_up_is_reported(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "terms.py").write_text(PLUGIN)
    command = ["train", "world-base", *TINY_RUN, "--plugin", str(tmp_path / "terms.py")]
    command += ["--loss.terms", "largest:1", "masked:1", "--optim.batch", "2", "--optim.micro-batch", "1"]
    assert main.run([*command, "--output", str(tmp_path / "run")]) == 0
    (line,) = (line for line in capsys.readouterr().err.splitlines() if "--optim.micro-batch" in line)
    assert "'largest'" in line


@pytest.mark.extended
@pytest.mark.parametrize("frozen", [("features",), ("context",), ("features", "context")])
def test_frozen_encoders_have_no_backward_pass_and_change_no_other_gradient(frozen: tuple[str, ...]) -> None:
    config, batch = changed(BASE, num_updates=1, model={"recompute": "ends"}), uneven_batch(torch.float32, 2)
    free = dict(one_step(config, 0, batch)[0].model.named_parameters())
    config = changed(config, model={"freeze": frozen})
    state = initial_state(config, torch.device("cpu"))
    encoders = {"features": state.model.feature_encoder, "context": state.model.context_encoder}
    in_graph = {}
    for name, encoder in encoders.items():
        encoder.register_forward_hook(
            lambda _, __, out, name=name: in_graph.update({name: out.requires_grad})
        )
    training_step(state, batch, config)
    assert in_graph == {name: name not in frozen for name in encoders}
    for name, parameter in state.model.named_parameters():
        if parameter.requires_grad:
            torch.testing.assert_close(parameter.grad, free[name].grad)


def test_a_frozen_flow_cannot_train_its_batch_norm() -> None:
    with pytest.raises(ValueError, match="batch_norm"):
        changed(BASE, model={"batch_norm": "train", "freeze": ("flow",)})


@pytest.mark.extended
def test_the_monitor_finds_no_fault_in_frozen_encoders(tmp_path: Path) -> None:
    model = {"freeze": ("feature_encoder", "context"), "heads": ("decoder",)}
    config = changed(with_terms(CONFIG, "matching:0.5", "segmentation:0.5"), model=model, health_every=1)
    start = initial_state(config, torch.device("cpu")).model.state_dict()
    with pytest.warns(semraft.SemraftWarning, match="'matching' has no effect"):
        loop.train(RunRequest(config, tmp_path))
    moved = {name for name, value in last(tmp_path)["model"].items() if not torch.equal(value, start[name])}
    assert {name.split(".")[0] for name in moved} == {"update_block", "mask_head", "decoder"}
    assert list(dead_term(RecordReader(tmp_path).read())) == []
    assert json.loads((tmp_path / "verdict.json").read_text("utf-8"))["causes"] == []
