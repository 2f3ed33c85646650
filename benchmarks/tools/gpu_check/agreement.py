"""Compare the flow on the device, in each precision, with the CPU's flow in float32."""

from collections.abc import Iterator

import numpy as np
import torch
from benchmarks.tools.gpu_check.setting import Row, Setting, guarded, precisions

from semraft.config import WorldConfig
from semraft.data import open_dataset
from semraft.evaluation.evaluate import Evaluation, evaluate
from semraft.evaluation.validate import network_predictor
from semraft.metrics import SPEEDS
from semraft.models.raft import RAFT, raft_small
from semraft.models.weights import load_model
from semraft.sample import Estimate, FlowDataset, FlowSample

Flows = dict[str, np.ndarray]
"""The flow (H, W, 2) of each pair, by the pair's id."""


def measure(setting: Setting) -> Iterator[Row]:
    """Yield the endpoint errors over all pixels and by speed, on the CPU and on the device.

    The errors are meaningful only with trained weights and real pairs.
    """
    dataset, pairs = dataset_of(setting)
    updates = 2 if setting.small else 24
    model = network(setting)
    cpu_evaluation, reference = score(model, dataset, pairs, updates, "float32")
    description = f"{dataset.name}, {pairs} pairs, {'trained' if setting.weights else 'random'} weights"
    yield {"where": "CPU", "precision": "float32", "pairs": description, **errors(cpu_evaluation)}
    model = model.to(setting.device)
    for precision in precisions(setting):
        row: Row = {"where": str(setting.device), "precision": precision, "pairs": description}

        def compared(precision: str = precision, row: Row = row) -> Iterator[Row]:
            evaluation, flows = score(model, dataset, pairs, updates, precision)
            changes = {
                f"{name}, change from the CPU, %": 100 * (value / before - 1)
                for name, value in errors(evaluation).items()
                if (before := errors(cpu_evaluation).get(name))
            }
            distances = [np.linalg.norm(flow - reference[pair], axis=-1) for pair, flow in flows.items()]
            distances_px = np.concatenate([distance.ravel() for distance in distances])
            yield (
                row
                | errors(evaluation)
                | changes
                | {
                    "mean distance from the CPU, px": float(distances_px.mean()),
                    "99.9th percentile, px": float(np.quantile(distances_px, 0.999)),
                }
            )

        yield from guarded(row, compared)


def dataset_of(setting: Setting) -> tuple[FlowDataset, int]:
    if setting.pairs is not None:
        dataset = open_dataset("kitti", setting.pairs, "val", WorldConfig())
        return dataset, min(len(dataset), 1 if setting.small else 6)
    size = (64, 96) if setting.small else (376, 1248)
    return open_dataset("world", None, "val", WorldConfig(size=size)), 1 if setting.small else 3


def network(setting: Setting) -> RAFT:
    if setting.weights is not None:
        return load_model(setting.weights).eval()
    torch.manual_seed(0)
    return raft_small().eval()


def score(
    model: RAFT, dataset: FlowDataset, pairs: int, updates: int, precision: str
) -> tuple[Evaluation, Flows]:
    predict = network_predictor(model, updates, precision)
    flows: Flows = {}

    def last(sample: FlowSample) -> Estimate:
        estimate = predict(sample)
        flows[sample.id] = estimate.flows[-1]
        return Estimate(flows=estimate.flows[-1:])

    return evaluate(last, dataset, range(pairs)), flows


def errors(scored: Evaluation) -> dict[str, float]:
    """Return the EPE in pixels, over all pixels and by the magnitude of the ground-truth flow."""
    names = {"EPE": "epe"} | {f"EPE {speed}": f"epe_{speed}" for speed in SPEEDS}
    return {shown: scored.metrics[name] for shown, name in names.items() if name in scored.metrics}
