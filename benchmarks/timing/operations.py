"""Count the operations that a training step launches on a device.

    python -m benchmarks.timing.operations [--terms-only] [--markdown FILE]

Every operation costs a GPU a few microseconds, however small its tensors are. The script counts the calls to
torch's dispatcher on the tests' simulated device, so it needs no GPU. Views and allocations are left out, and
each of semraft's kernels counts once. The counts do not depend on the machine.

The steps use RAFT large in float32 with 12 iterations, and torchvision's step uses the plain L1 loss. A
term's count is what it adds to the flow loss, without heads and extra passes of the network.
"""

import argparse
from collections.abc import Callable, Iterator
from dataclasses import fields, replace
from pathlib import Path

import torch
from benchmarks.tools.torchvision_here import torchvision
from tests import stand_in
from torch import Tensor
from torch.utils._pytree import tree_map_only

from semraft.config import LossConfig, ModelConfig, TermConfig, parse_term
from semraft.losses.objective import objective
from semraft.losses.terms import TERMS
from semraft.models.weights import build_model
from semraft.ops.kernels.cpu import correlation_numba
from semraft.sample import FlowBatch, Prediction, View, Viewed

BATCH, HEIGHT, WIDTH, UPDATES, CLASSES = 2, 64, 64, 12, 12
VARIANTS = (
    *("smoothness:1,order=1,penalty=charbonnier", "signed-distance:1,boundary=instance"),
    "motion-model:1,plane-model=quadratic,boundary=instance",
    "label-warp:1,mask=predicted,where=things",
)
"""Terms with non-default options."""


def operations(work: Callable[[], object]) -> int:
    """Count the operations that a function launches on the device."""
    with stand_in.tallied() as tally:
        work()
    return tally.operations.total()


def batch_and_prediction(side_px: int = 16) -> tuple[FlowBatch, Prediction]:
    """Return a batch and a prediction on the device, with every field that a term can read.

    The segments are squares with sides of `side_px` pixels.
    """
    torch.manual_seed(0)

    def blocks(classes: int) -> Tensor:
        small = torch.randint(classes, (BATCH, HEIGHT // side_px, WIDTH // side_px))
        return small.repeat_interleave(side_px, 1).repeat_interleave(side_px, 2)

    def some(*shape: int) -> Tensor:
        return torch.randn(BATCH, *shape, HEIGHT, WIDTH)

    images = torch.rand(2, BATCH, 3, HEIGHT, WIDTH) * 255
    batch = FlowBatch(
        ids=("a", "b"),
        image1=images[0],
        image2=images[1],
        flow=some(2),
        valid=some() > -1,
        labels1=blocks(CLASSES),
        labels2=blocks(CLASSES),
        instances1=blocks(9),
        instances2=blocks(9),
        occluded1=some() > 1,
    )
    features = torch.randn(2, BATCH, 8, HEIGHT // 8, WIDTH // 8)
    prediction = Prediction(
        flows=[some(2) for _ in range(UPDATES)],
        features1=features[0],
        features2=features[1],
        occlusion=some(),
        segmentation1=some(CLASSES),
        segmentation2=some(CLASSES),
    )
    view = View(size=(HEIGHT, WIDTH), top_px=0.0, left_px=0.0, scale=1.0)
    prediction.still = replace(prediction, flows=prediction.flows[:4])
    prediction.viewed = Viewed(view, prediction.flows[4:8])
    return moved(batch), moved(prediction)


def moved[Whole: (FlowBatch, Prediction)](whole: Whole) -> Whole:
    """Move a batch or a prediction to the device. A prediction's float tensors will require gradients."""

    def to_device(tensor: Tensor) -> Tensor:
        return tensor.to(stand_in.NAME).requires_grad_(tensor.is_floating_point() and learns)

    learns = isinstance(whole, Prediction)
    parts = {field.name: getattr(whole, field.name) for field in fields(whole) if field.init}
    parts = {
        name: moved(part) if isinstance(part, Prediction) else tree_map_only(Tensor, to_device, part)
        for name, part in parts.items()
    }
    return replace(whole, **parts)


def of_losses(terms: tuple[TermConfig, ...], side_px: int = 16) -> int:
    """Count the operations of the forward and backward pass of the loss with the given terms."""
    batch, prediction = batch_and_prediction(side_px)
    config = LossConfig(terms=terms)
    return operations(lambda: objective(prediction, batch, config).total.backward())


def of_semraft(model: ModelConfig) -> int:
    """Count the operations of a training step of semraft's RAFT."""
    batch, _ = batch_and_prediction()
    network = build_model(model, seed=0).to(stand_in.NAME).train()

    def step() -> None:
        objective(network(batch.image1, batch.image2, UPDATES), batch, LossConfig()).total.backward()

    return operations(step)


def of_torchvision() -> int:
    """Count the operations of a training step of torchvision's RAFT, with the plain loss over all pixels."""
    images = torch.rand(2, BATCH, 3, 128, 128).to(stand_in.NAME)  # torchvision rejects smaller images.
    truth = torch.rand(BATCH, 2, 128, 128).to(stand_in.NAME)
    model = torchvision.models.optical_flow.raft_large(weights=None).to(stand_in.NAME).train()

    def step() -> None:
        flows = model(*(2 * (image / 255) - 1 for image in images), num_flow_updates=UPDATES)
        shares = [0.8 ** (UPDATES - 1 - t) * (flow - truth).abs().mean() for t, flow in enumerate(flows)]
        torch.stack(shares).sum().backward()

    return operations(step)


def counts(terms_only: bool) -> Iterator[tuple[str, int]]:
    """Yield the name and operation count of each workload. A term counts what it adds to the flow loss."""
    if not terms_only:
        yield "torchvision", of_torchvision()
        yield "semraft, defaults", of_semraft(ModelConfig())
        yield "semraft, recompute=ends", of_semraft(ModelConfig(recompute="ends"))
    plain = of_losses(())
    yield "flow loss alone", plain
    for text in (*(f"{name}:1" for name in TERMS), *VARIANTS):
        yield f"+ {text.replace(':1', '', 1)}", of_losses((parse_term(text),)) - plain
    for side_px in (64, 8):
        added = of_losses((parse_term("motion-model:1"),), side_px) - plain
        yield f"+ motion-model, segments of {side_px} x {side_px} px", added


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--terms-only", action="store_true", help="count only the loss terms")
    parser.add_argument("--markdown", type=Path, help="also write the table to this file")
    asked = parser.parse_args()
    lines = ["| workload | operations |", "| --- | --- |"]
    print(*lines, sep="\n", flush=True)
    with stand_in.pretended(correlation_numba):  # The Numba kernels are faster than Triton's interpreter.
        for name, count in counts(asked.terms_only):
            lines.append(f"| {name} | {count} |")
            print(lines[-1], flush=True)
    if asked.markdown:
        asked.markdown.write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    main()
