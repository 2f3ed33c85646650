"""Measure a trained SEA-RAFT: how its uncertainty ranks its errors, and the strength of V1 beside its loss.

semraft train world-base --model.arch sea-raft-s --optim.steps 600 --optim.batch 2 \\
    --optim.learning-rate 4e-4 --out runs/start
semraft train world-base --weights runs/start --seed 1 --optim.steps 150 --optim.batch 2 \\
    --optim.learning-rate 1e-4 --optim.ema 0.95 --out runs/sea
python -m benchmarks.results.sea_raft --weights runs/sea --picture uncertainty.png

The training takes 31 minutes on a CPU, and gives a weak network that is not usable on real frames. Its EPE
on 40 validation scenes is 2.17 px, against 5.52 px for zero flow. The settings were chosen on these scenes.
The area under its sparsification curve is 1.27 px by the uncertainty, 1.36 px by the length of the flow, and
0.91 px by the true error. The mixture loss has 0.37 times the gradient norm of the L1 loss.
"""

from pathlib import Path

import numpy as np
import torch
import tyro

import semraft
from semraft.config import LossConfig, parse_term
from semraft.config.recipes import ORIGINAL_V1
from semraft.data.files.pictures import write_image
from semraft.losses.objective import objective
from semraft.sample import FlowSample


def sparsification_area(errors_px: np.ndarray, ranking: np.ndarray) -> float:
    """Return the area under the curve of the EPE that remains as the highest-ranked pixels are removed."""
    ordered = errors_px[np.argsort(ranking, kind="stable")]
    return float(np.mean(ordered.cumsum(dtype=np.float64) / np.arange(1, len(ordered) + 1)))


def gradient_norms(model: torch.nn.Module, samples: list[FlowSample]) -> list[float]:
    """Return the norms of the gradients of the L1 loss, of the mixture loss and of V1 at the weight 1."""
    batch = semraft.collate(samples)
    prediction = model(batch.image1, batch.image2)
    losses = [
        objective(prediction, batch, LossConfig(gamma=0.85, flow=name)) for name in ("l1", "laplace-mixture")
    ]
    v1 = LossConfig(gamma=0.85, terms=(parse_term(ORIGINAL_V1),))
    losses.append(objective(prediction, batch, v1, with_flow_loss=False))
    gradients = (
        torch.autograd.grad(loss.total, list(model.parameters()), retain_graph=True) for loss in losses
    )
    return [float(torch.nn.utils.get_total_norm(gradient)) for gradient in gradients]


def main(
    weights: str, first: int = 24, pairs: int = 40, batches: int = 4, picture: Path | None = None
) -> None:
    """Print both measures on the validation scenes of `world`, from scene `first` on."""
    model = semraft.load(weights)
    dataset = semraft.open_dataset("world", split="val", size=(128, 256))
    samples = [dataset[index] for index in range(first, first + pairs)]
    areas, rows = [], []
    for sample in samples:
        estimate = semraft.estimate(model, sample.image1, sample.image2, keep="last")
        flow = estimate.flows[-1]
        errors_px = np.linalg.norm(flow - sample.flow, axis=2)
        rankings = np.linalg.norm(flow, axis=2), estimate.uncertainty, errors_px
        scored = errors_px[sample.valid]
        zero_flow_epe = np.linalg.norm(sample.flow[sample.valid], axis=1).mean()
        areas.append(
            [
                zero_flow_epe,
                scored.mean(),
                *(sparsification_area(scored, ranking[sample.valid]) for ranking in rankings),
            ]
        )
        maps = np.hstack([errors_px, estimate.uncertainty])[..., None].repeat(3, axis=2)
        flows = semraft.flow_to_image(np.hstack([sample.flow, flow]))
        rows.append(np.hstack([sample.image1, flows, (25 * maps).clip(0, 255).astype(np.uint8)]))
    names = "EPE of zero flow", "EPE", "area by flow length", "area by uncertainty", "area by true error"
    for name, value in zip(names, np.mean(areas, axis=0), strict=True):
        print(f"{name}: {value:.3f} px")
    print(f"the uncertainty beats the length on {sum(row[3] < row[2] for row in areas)} of {pairs} pairs")
    if picture:
        write_image(picture, np.vstack(rows[:6]))
    l1, mixture, v1 = np.transpose(
        [gradient_norms(model, samples[2 * batch : 2 * batch + 2]) for batch in range(batches)]
    )
    for name, ratios in {
        "mixture / L1": mixture / l1,
        "V1 / L1": v1 / l1,
        "V1 / mixture": v1 / mixture,
    }.items():
        print(f"gradient of {name}: {np.median(ratios):.3f} ({ratios.min():.3f} to {ratios.max():.3f})")


if __name__ == "__main__":
    tyro.cli(main)
