"""Training, resuming and evaluation on the simulated device of `tests.stand_in`, which replaces a GPU."""

import json
import shutil
import subprocess
import sys
import textwrap
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from unittest.mock import patch

import numpy as np
import pytest
import torch
from benchmarks.tools.footage import Footage, Motion, drive

from semraft.config import ModelConfig, load_config
from semraft.config.architectures import ARCHITECTURES
from semraft.data.files.formats import read_flow
from semraft.data.files.pictures import write_ids, write_image
from semraft.inference.objects.sources import objects_of_sample
from semraft.inference.targets import targets
from semraft.losses import terms
from semraft.models.weights import build_model
from tests.e2e.commands import ONE_THREAD, lines, semraft, weights
from tests.e2e.needs import needs_stand_in
from tests.small_runs import small_adaptation
from tests.unit.inference.jobs.drives import drive_frames, write_folder
from tests.unit.inference.objects.pretrained.tiny_models import save_tiny_models

pytestmark = [pytest.mark.extended, needs_stand_in]
SMALL = (
    *("--data.world.size", "64", "96", "--data.world.scenes", "12", "--data.crop", "64", "64"),
    *("--data.validation-pairs", "1", "--validation-updates", "2"),
    *("--num-updates", "2", "--optim.batch", "2"),
    *("--log-every", "1", "--validate-every", "2", "--checkpoint-every", "2", "--saved-pairs", "1"),
)
TERMS = (
    *("semantic-v1:0.5", "smoothness:0.1", "gradient-matching:0.1", "motion-model:0.1", "census:0.1"),
    *("label-warp:0.5,mask=predicted", "label-distance:0.1", "signed-distance:0.1", "boundary-weight:0.1"),
    "class-weight:0.1,labels=none",
    *("matching:0.5", "segmentation:1", "temporal-consistency:0.5", "occlusion:1", "zero-forcing:0.2"),
    "transform-consistency:0.2,where=things",
)
MOST = {"motion-model": 400, "census": 500}
"""The terms that may add more than the usual 250 operations to a step, and their limits."""


Told = Callable[[str], Any]
"""Runs a program on the stand-in and returns the JSON that it prints."""


@pytest.fixture(scope="module")
def told() -> Iterator[Told]:
    """Start the simulated device in a separate process, because torch cannot unregister it."""
    command = [sys.executable, "-m", "tests.stand_in"]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=ONE_THREAD
    ) as process:
        assert process.stdin is not None
        assert process.stdout is not None
        programs, answers = process.stdin, process.stdout

        def told(program: str) -> Any:
            print(json.dumps(textwrap.dedent(program)), file=programs, flush=True)
            answer = json.loads(answers.readline())
            assert not answer["failure"], answer["failure"]
            return json.loads(answer["printed"].splitlines()[-1])

        yield told
        programs.close()


def semraft_there(told: Told, *commands: tuple[str, ...]) -> None:
    """Run semraft commands in order on the simulated device."""
    codes = told(f"codes = [run(command) for command in {commands}]\nprint()\nprint(json.dumps(codes))")
    assert codes == [0] * len(commands)


def test_terms_and_heads_give_the_same_values_on_another_device(told: Told, tmp_path: Path) -> None:
    heads_and_terms = ("--model.heads", "occlusion", "decoder", "--loss.terms", *TERMS)
    options = (*SMALL, *heads_and_terms, "--optim.steps", "2", "--health-every", "9")
    options += ("--precision", "float32", "--optim.ema", "0.9", "--loss.occluded", "leave-out")
    semraft("train", "world-base", *options, "--device", "cpu", "--output", str(tmp_path / "here"))
    there = ("--device", "standin", "--output", str(tmp_path / "there"))
    command = ("train", "world-base", *options, *there)
    # A default device must change nothing.
    assert told(f"with torch.device('standin'): code = run({command})\nprint()\nprint(code)") == 0
    here, there = lines(tmp_path / "here"), lines(tmp_path / "there")
    assert [line["step"] for line in there] == [1, 2, 2]
    for one, other in zip(here, there, strict=True):
        assert other.pop("split") == one.pop("split")
        # Rounding can change the class of one pixel in thousands, which shows in the percentages of small
        # frames.
        shares = [name for name in one if name.endswith("_pct")]
        assert {name: other.pop(name) for name in shares} == pytest.approx(
            {name: one.pop(name) for name in shares}, abs=0.1
        )
        assert other == pytest.approx(one, rel=1e-4, abs=1e-6)


@pytest.mark.parametrize("precision", ["bfloat16", "float16"])
@pytest.mark.slow
def test_the_recipe_with_both_heads_trains_and_predicts_in_half_precision(told, precision, tmp_path):
    command = ("train", "viper-heads", *SMALL, "--data.train", "world", "--data.validation", "world")
    command += ("--weights", "small", "--optim.steps", "2", "--data.workers", "0", "--no-validate-start")
    semraft(*command, "--device", "cpu", "--precision", "float32", "--out", str(tmp_path / "here"))
    frames = sorted(map(str, write_folder(tmp_path / "frames", drive_frames()[:3]).iterdir()))
    run = str(tmp_path / "there")
    in_half = ("--device", "standin", "--precision", precision)
    predict = ("predict", *frames[:2], "--weights", run, "--formats", "labels", "occlusion")
    semraft_there(told, (*command, *in_half, "--out", run), (*predict, *in_half, "--out", f"{run}-out"))
    here, there = lines(tmp_path / "here")[0], lines(tmp_path / "there")[0]
    for name in ("segmentation_loss", "occlusion_loss"):
        assert there[name] == pytest.approx(here[name], rel=0.1)
    assert len(list((tmp_path / "there-out").rglob("*_occlusion.png"))) == 1
    shapes = told(
        f"""
        import semraft

        stream = semraft.Stream(semraft.load({run!r}, device="standin"))
        *_, result = (stream.push(semraft.read_image(frame)) for frame in {frames})
        print(json.dumps([result.flow.shape[:2], result.labels2.shape]))
        """
    )
    assert shapes[0] == shapes[1]


@pytest.mark.slow
def test_float16_scales_its_gradients_and_resumes_exactly(told: Told, tmp_path: Path) -> None:
    run, resumed = tmp_path / "run", tmp_path / "resumed"
    options = (*SMALL, "--optim.steps", "3", "--health-every", "3", "--precision", "float16")
    options += ("--optim.ema", "0.9", "--device", "standin")
    semraft_there(told, ("train", "world-semantic-v1", *options, "--output", str(run)))
    last = torch.load(run / "checkpoints" / "last.pt", weights_only=True)
    assert last["scaler"]["scale"] < 2**16
    shutil.copytree(run, resumed)
    shutil.copy(run / "checkpoints" / "step-000002.pt", resumed / "checkpoints" / "last.pt")
    checkpoint = str(run / "checkpoints" / "last.pt")
    of_world = ("evaluate", checkpoint, "--dataset", "world", "--size", "64", "96", "--pairs", "1")
    scores = tmp_path / "there.json", tmp_path / "here.json"
    for name in ("a.png", "b.png"):
        write_image(tmp_path / name, np.zeros((64, 72, 3), dtype=np.uint8))
    images = str(tmp_path / "a.png"), str(tmp_path / "b.png")
    in_half = ("--device", "standin", "--precision", "float16")
    semraft_there(
        told,
        ("train", "--resume", str(resumed)),
        (*of_world, *in_half, "--json", str(scores[0])),
        ("predict", checkpoint, *images, "--out", str(tmp_path / "flow"), *in_half),
    )
    torch.testing.assert_close(weights(resumed), last["model"], rtol=0, atol=0)
    assert lines(resumed) == lines(run)
    semraft(*of_world, "--device", "cpu", "--precision", "float32", "--json", str(scores[1]))
    there, here = (json.loads(path.read_text("utf-8"))["metrics"]["epe"] for path in scores)
    assert there == pytest.approx(here, rel=0.01)
    assert there != here
    assert list((tmp_path / "flow").iterdir())


@pytest.mark.slow
def test_float16_enters_a_schedule_as_float32_does(told: Told, tmp_path: Path) -> None:
    command = ("train", "world-base", *SMALL, "--weights", "small", "--data.workers", "0")
    command += ("--loss.terms", "semantic-v1:share=0.2", "--optim.steps", "1000")
    command += ("--start-step", "600", "--stop-after", "602")
    semraft(*command, "--device", "cpu", "--precision", "float32", "--out", str(tmp_path / "here"))
    in_half = ("--device", "standin", "--precision", "float16", "--out", str(tmp_path / "there"))
    semraft_there(told, (*command, *in_half))
    runs = tmp_path / "here", tmp_path / "there"
    here, there = ({line["step"]: line for line in lines(run) if line["split"] == "train"} for run in runs)
    assert list(there) == [601, 602]
    for name in ("semantic_loss_weight", "total_loss", "gradient_norm"):
        assert there[602][name] == pytest.approx(here[602][name], rel=0.1)
    here, there = (torch.load(run / "checkpoints" / "last.pt", weights_only=True) for run in runs)
    assert there["scaler"]["scale"] < 2**16
    here, there = (
        sum(float(moments["exp_avg_sq"].sum()) for moments in saved["optimizer"]["state"].values())
        for saved in (here, there)
    )
    assert there == pytest.approx(here, rel=0.1)


@pytest.mark.slow
def test_the_default_prediction_and_a_stream_equal_those_of_a_cpu(told: Told) -> None:
    differences_px = told(
        """
        import numpy as np
        import semraft
        from tests.unit.inference.jobs.drives import drive_frames

        def predict(model):
            frames = drive_frames(frames=3)
            stream = semraft.Stream(model, frames_per_s=10)
            *_, result = map(stream.push, frames)
            return np.stack([semraft.predict(model, *frames[:2]), result.flow])

        expected = predict(semraft.load())
        with torch.device("standin"), stand_in.tallied() as tally:
            found = predict(semraft.load(device="standin"))
        assert tally.operations["look_up"]
        print(json.dumps(np.median(abs(found - expected), axis=(1, 2, 3)).tolist()))
        """
    )
    assert max(differences_px) < 0.1  # Rounding can change the choices of the refinement.


@pytest.mark.slow
def test_detection_finds_the_boxes_of_a_cpu_and_serves_a_stream(told: Told, tmp_path: Path) -> None:
    save_tiny_models(tmp_path)
    here, there = told(
        f"""
        import semraft
        from semraft.inference.objects.pretrained.labeler import Labeler
        from tests.unit.inference.jobs.drives import drive_frames

        models = dict(model="{tmp_path}/detector", mask_model="{tmp_path}/sam")
        frames = drive_frames(frames=3)
        labelers = [Labeler(**models, device=device) for device in ("cpu", "standin")]
        with torch.device("standin"):
            boxes = [[one.box for one in labeler.detect(frames[0])] for labeler in labelers]
            assert labelers[1](frames[0]).instances.any()
        options = dict(fast=True, frames_per_s=10, object_options=semraft.ObjectOptions(**models))
        stream = semraft.Stream(semraft.load(device="standin"), "detect", **options)
        with stand_in.tallied() as tally:
            *_, result = map(stream.push, frames)
        assert tally.reads and result.frame == 1
        print(json.dumps(boxes))
        """
    )
    assert here
    np.testing.assert_allclose(there, here, atol=0.01)


@pytest.mark.slow
def test_limited_gradients_suit_the_fused_optimizer(told: Told, tmp_path: Path) -> None:
    """In half precision, convolutions return channels_last gradients for contiguous weights."""
    options = (*SMALL, "--optim.steps", "1", "--precision", "bfloat16", "--device", "standin")
    commands = [
        ("train", "world-semantic-v1", *options, *limit, "--output", str(tmp_path / limit[0]))
        for limit in (("--loss.share-cap", "0.5"), ("--loss.combine", "gate"))
    ]
    semraft_there(told, *commands)
    refusal = told(
        """
        weight = torch.ones(2, 3, 4, 5, device="standin", requires_grad=True)
        weight.grad = torch.ones_like(weight, memory_format=torch.channels_last)
        try:
            torch.optim.AdamW([weight], fused=True).step()
        except RuntimeError as error:
            print(json.dumps(str(error)))
        """
    )
    assert "layout" in refusal


@pytest.mark.slow
def test_flow_by_the_kernels_of_a_gpu(told: Told, tmp_path: Path) -> None:
    """The Triton kernels run in Triton's interpreter, so no GPU is needed."""
    checkpoint, rng = tmp_path / "tiny.pt", np.random.default_rng(0)
    model = build_model(ModelConfig(arch="tiny"), seed=0)
    torch.save({"semraft": 1, "arch": "tiny", "model": model.state_dict()}, checkpoint)
    images = [str(tmp_path / name) for name in ("a.png", "b.png")]
    for image in images:
        write_image(Path(image), rng.integers(0, 256, (64, 72, 3), dtype=np.uint8))
    command = ("predict", str(checkpoint), *images, "--precision", "float32", "--num-updates", "1")
    there, here = tmp_path / "there", tmp_path / "here"
    code, launches = told(
        f"""
        from unittest.mock import patch

        triton = stand_in.correlation_triton
        with stand_in.looking_up_with(triton), patch.object(triton, "launch", wraps=triton.launch) as launch:
            code = run({(*command, "--device", "standin", "--out", str(there))})
        print()
        print(json.dumps([code, launch.call_count]))
        """
    )
    assert code == 0
    assert launches > 0
    semraft(*command, "--device", "cpu", "--out", str(here))
    flows = [read_flow(folder / "a.flo")[0] for folder in (there, here)]
    np.testing.assert_allclose(flows[0], flows[1], atol=1e-3)


@pytest.mark.slow
def test_a_step_gives_a_device_fewer_operations_than_torchvisions(told: Told) -> None:
    counts = told(
        """
        from semraft.models.weights import build_model
        from semraft.config import ModelConfig
        from tests.parity.torchvision_shim import raft_large

        def count(model, updates, half):
            images = [torch.rand(1, 3, 128, 128, device="standin") for _ in range(2)]  # Torchvision's least.
            model.zero_grad(set_to_none=True)  # Adding to gradients would be an operation each.
            with stand_in.tallied() as tally:
                with torch.autocast("standin", dtype=torch.bfloat16, enabled=half):
                    found = model(*images, updates)
                torch.stack(list(getattr(found, "flows", found))).mean().backward()
            assert not tally.reads
            return tally.operations.total()

        def of_twelve(model, half=False):  # Each refinement gives as many as the one before it.
            model = model.to("standin")
            one, two = (count(model, updates, half) for updates in (1, 2))
            return one + 11 * (two - one)

        ours = [build_model(ModelConfig(arch="large"), seed=0) for _ in range(2)]
        half, theirs = of_twelve(ours[1], half=True), of_twelve(raft_large())
        print(json.dumps({"full": of_twelve(ours[0]), "half": half, "torchvision": theirs}))
        """
    )
    assert counts["full"] < 0.8 * counts["torchvision"]
    assert counts["half"] < 0.9 * counts["torchvision"]
    assert counts["full"] < 2850


@pytest.mark.slow
def test_terms_ask_a_device_for_little(told: Told) -> None:
    counts = told(
        """
        from benchmarks.timing import operations

        print(json.dumps(dict(operations.counts(terms_only=True))))
        """
    )
    assert 0 < counts["flow loss alone"] <= 50
    del counts["flow loss alone"]
    assert {name[2:] for name in counts} >= set(terms.TERMS)
    too_many = {
        name: count for name, count in counts.items() if count > MOST.get(name[2:].split(",")[0], 250)
    }
    assert not too_many


@pytest.mark.parametrize("precision", [pytest.param("float32", marks=pytest.mark.slow), "float16"])
def test_an_ordinary_step_never_waits_for_its_device(told: Told, precision: str, tmp_path: Path) -> None:
    """The steps 2 to 5 are ordinary. The host reads each row behind the operations of the next step."""
    options = (*SMALL, "--model.heads", "occlusion", "segmentation", "--loss.terms", *TERMS[1:])
    options += (
        "semantic-v1:0.5,modulation=uncertainty,schedule=flow-loss",
        "--optim.head-optimizer",
        "muon",
        "--optim.ema",
        "0.9",
    )
    options += ("--optim.steps", "6", "--log-every", "6", "--validate-every", "6", "--checkpoint-every", "6")
    options += ("--precision", precision, "--device", "standin", "--output", str(tmp_path))
    reads, uploads, waits = told(
        f"""
        from unittest.mock import patch
        from semraft.training.session import Session

        def count_from_step_2_to_5(session, reason):
            if session.state.step == 1:
                stand_in.TALLIES.append(tally)
            elif session.state.step == 5:
                stand_in.TALLIES.pop()

        tally = stand_in.Tally()
        # A GPU's batches are pinned, and so arrive without a wait.
        pinned = patch("semraft.data.block.is_pinned_for", bool)
        with pinned, patch.object(Session, "end_if_agreed", count_from_step_2_to_5):
            assert run({("train", "world-base", *options)}) == 0
        print()
        print(json.dumps([tally.reads, tally.uploads, tally.waits]))
        """
    )
    assert (reads, uploads) == ([], [])
    assert len(waits) == 3
    assert min(waits) > 500


def captured_steps(told: Told, call: str) -> list[Any]:
    return told(f"from tests import captured_steps\nprint(json.dumps(captured_steps.{call}))")


def test_a_graph_replays_each_batch_with_its_rate_and_its_weights(told: Told) -> None:
    assert captured_steps(told, "replays()") == ["captured", "", True]


@pytest.mark.parametrize(
    ("call", "reason"),
    [
        ("waiting()", "waits for the GPU"),
        ("broken_replay('batch')", "loss differs"),
        ("broken_replay('update')", "update of the weights differs"),
        ("broken_replay('average')", "update of the average differs"),
        ("without_memory_beside_the_graph()", "out of memory"),
    ],
)
def test_a_step_stays_compiled_if_its_graph_cannot_be_used(told: Told, call: str, reason: str) -> None:
    form, failures = captured_steps(told, call)
    assert form == "compiled"
    assert reason in failures


@pytest.mark.slow
def test_a_device_skips_all_updates_after_a_failed_step(told: Told, tmp_path: Path) -> None:
    options = (
        *SMALL,
        "--optim.steps",
        "9",
        "--log-every",
        "9",
        "--validate-every",
        "9",
        "--checkpoint-every",
        "9",
    )
    options += (
        "--optim.ema",
        "0.9",
        "--precision",
        "float32",
        "--device",
        "standin",
        "--output",
        str(tmp_path),
    )
    code, message, has_moved = told(
        f"""
        import contextlib, io
        from dataclasses import replace
        from unittest.mock import patch
        from semraft.training import step

        def fail_in_step_3(state, batch, scalars, run_step=step.run_step, **options):
            tensors = [*state.model.parameters(), *state.average.parameters()]
            before = [tensor.clone() for tensor in tensors]
            batch = replace(batch, image1=batch.image1 * torch.nan) if state.step == 2 else batch
            outputs = run_step(state, batch, scalars, **options)
            has_moved.append(not all(map(torch.equal, before, tensors)))
            return outputs

        has_moved = []
        errors = io.StringIO()
        with patch.object(step, "run_step", fail_in_step_3), contextlib.redirect_stderr(errors):
            code = run({("train", "world-base", *options)})
        print()
        print(json.dumps([code, errors.getvalue(), has_moved]))
        """
    )
    assert (code, has_moved) == (1, [True, True, False, False])
    assert "not finite at step 3" in message
    assert lines(tmp_path, "pulse.jsonl")[-1]["step"] == 3
    assert not (tmp_path / "checkpoints" / "last.pt").exists()


@pytest.mark.slow
def test_an_interrupted_device_saves_the_step_whose_row_was_not_read(told: Told, tmp_path: Path) -> None:
    options = (
        *SMALL,
        "--optim.steps",
        "5",
        "--log-every",
        "5",
        "--validate-every",
        "5",
        "--checkpoint-every",
        "5",
    )
    command = ("train", "world-semantic-v1", *options, "--device", "standin", "--output")
    whole, cut = tmp_path / "whole", tmp_path / "cut"
    code = told(
        f"""
        from unittest.mock import patch
        from semraft.training import step

        def interrupt_step_4(state, *arguments, predict=step.predict):
            if state.step == 3:
                raise KeyboardInterrupt
            return predict(state, *arguments)

        with patch.object(step, "predict", interrupt_step_4):
            code = run({(*command, str(cut))})
        print()
        print(code)
        """
    )
    assert code != 0
    assert torch.load(cut / "checkpoints" / "last.pt", weights_only=True)["step"] == 3
    semraft_there(told, (*command, str(whole)), ("train", "--resume", str(cut)))
    torch.testing.assert_close(weights(cut), weights(whole), rtol=0, atol=0)
    for name in ("metrics.jsonl", "pulse.jsonl"):
        assert lines(cut, name) == lines(whole, name)


@pytest.mark.slow
@pytest.mark.parametrize("archs", [("tiny", "small"), ("large", "sea-raft-s", "sea-raft-m")])
def test_the_estimate_of_activation_memory_is_right(told: Told, archs: tuple[str, ...]) -> None:
    """The weights are not counted, because they do not grow with the image. Neither is the lookup."""
    kept = told(
        f"""
        from unittest.mock import patch
        from semraft.models.fast import correlation
        from semraft.models.layouts import build_empty_model

        def uncounted(*arguments, read=correlation._read_once):
            with torch.autograd.graph.saved_tensors_hooks(torch.detach, torch.detach):
                return read(*arguments)

        @patch.object(correlation, "_read_once", uncounted)
        def kept(arch, again, size, updates, half):
            model = build_empty_model(arch).to("standin")
            model.correlation = "on-demand"
            model.recompute, found = again, dict()
            def note(tensor):
                storage = stand_in.of_here(tensor).untyped_storage()
                found[storage.data_ptr()] = storage  # Held, so that no other gets its place.
                return tensor
            image = torch.rand(1, 3, *size, device="standin")
            with torch.autograd.graph.saved_tensors_hooks(note, lambda tensor: tensor):
                with torch.autocast("standin", dtype=torch.bfloat16, enabled=half):
                    prediction = model(image, image, updates)
            return sum(storage.nbytes() for storage in found.values())

        def by_pixel(arch, again, half):
            of = ((64, 96), 1), ((128, 192), 1), ((64, 96), 2)
            small, large, twice = (kept(arch, again, size, updates, half) for size, updates in of)
            refinement = (twice - small) / (64 * 96)
            return (large - small) / (3 * 64 * 96) - refinement, refinement

        ways = [(arch, again) for arch in {archs} for again in ("nothing", "ends")]
        print(json.dumps([(*way, *(by_pixel(*way, half) for half in (False, True))) for way in ways]))
        """
    )
    assert len(kept) == 2 * len(archs)
    for arch, again, full, half in kept:
        once, refinement = ARCHITECTURES[arch].kept_bytes_px[again]
        assert full == pytest.approx((once, refinement), rel=0.15, abs=8), str(kept)
        total, total_half = (of_all + 12 * each for of_all, each in (full, half))
        assert 0.4 * total < total_half < 0.75 * total


def test_tensors_of_the_cpu_are_refused_where_cuda_refuses_them(told: Told) -> None:
    """The other tests of this file are valid only if the simulated device is as strict as CUDA."""
    refused = told(
        """
        there, number = torch.ones(3, device="standin"), torch.tensor(1.0)
        assert (there * 2.0 + number).tolist() == [3.0, 3.0, 3.0]
        assert torch.where(there > 0, number, number).tolist() == [1.0, 1.0, 1.0]
        assert there[torch.tensor([0, 2])].tolist() == there.clone().copy_(torch.ones(3))[:2].tolist()

        def is_refused(work):
            try:
                work()
            except RuntimeError as error:
                return "of the CPU" in str(error)
            return False

        meetings = {
            "tensor": lambda: there + torch.ones(3),
            "stack": lambda: torch.stack([there[0], number]),
            "cat": lambda: torch.cat([there, number[None]]),
            "two numbers": lambda: torch.addcmul(there, number, number),
            "written": lambda: number.add_(there[0]),
            "foreach": lambda: torch._foreach_add_([there], [number]),
            "generator": lambda: torch.rand(3, device="standin", generator=torch.Generator()),
            "matrix": lambda: there @ torch.ones(3),
            "put": lambda: there.index_put_((torch.tensor([0, 2]),), torch.ones(2)),
        }
        print(json.dumps({name: is_refused(work) for name, work in meetings.items()}))
        """
    )
    assert all(refused.values()), refused


def write_drive(root: Path) -> None:
    """Write the frames of a short drive, and the true objects of each."""
    for kind in ("frames", "objects"):
        (root / kind).mkdir(parents=True)
    footage = Footage(motion=Motion(speed=10.0), frames_per_s=10.0)
    with small_adaptation():
        frames = targets.MIN_PAIRS + 4
    for number, pair in enumerate(drive(0, 0, (96, 160), "val", frames=frames, footage=footage)):
        write_image(root / f"frames/{number:06d}.png", pair.sample.image1)
        write_ids(root / f"objects/{number:06d}.png", objects_of_sample(pair.sample).astype(np.uint16))


@pytest.mark.slow
def test_adapt_trains_there_and_takes_the_targets_of_a_cpu(told: Told, tmp_path: Path) -> None:
    root = tmp_path / "adapt"
    write_drive(root)
    held_out_fl = told(
        f"""
        import semraft
        from tests.small_runs import small_adaptation

        options = dict(objects="{root}/objects", steps=1, device="standin")
        with small_adaptation():
            result = semraft.adapt("{root}/frames", "{root}/run", **options)
        print()
        print(result.held_out_fl[1])
        """
    )
    assert 0 < held_out_fl < 100
    config = load_config(root / "run/config.json")
    assert (config.optim.batch, [term.name for term in config.loss.terms]) == (4, ["signed-distance"])
    command = ("adapt", str(root / "frames"), "--out", str(root / "here"), "--steps", "0")
    with (
        small_adaptation(),
        patch("semraft.inference.drive_targets.CPU_PAIRS", 5),
        patch("semraft.inference.targets.frames.STRETCH_PAIRS", 5),
    ):
        semraft(*command, "--device", "cpu")
    code = told(
        f"""
        from tests.small_runs import small_adaptation

        with small_adaptation():
            code = run({(*command, "--device", "standin")})
        print()
        print(code)
        """
    )
    assert code == 0
