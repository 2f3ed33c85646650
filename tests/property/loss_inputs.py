"""Random batches and predictions that every loss term accepts."""

import numpy as np
import torch
from torch import Tensor

from semraft.config import TermConfig
from semraft.losses.objective import Objective
from semraft.losses.terms import TERMS
from semraft.sample import FlowBatch, Prediction, View, Viewed

BATCH, HEIGHT, WIDTH, UPDATES, CLASSES = 2, 32, 40, 2, 12
VARIANTS = [
    *(TermConfig(name=name, weight=0.7) for name in TERMS),
    TermConfig(
        name="smoothness", weight=2.0, boundary="instance", options={"order": 1, "penalty": "charbonnier"}
    ),
    TermConfig(name="signed-distance", weight=2.0, boundary="instance", where="things"),
    TermConfig(name="label-warp", weight=2.0, mask="forward-backward", where="static"),
    TermConfig(name="census", weight=2.0, mask="predicted", where="car+person+road"),
    TermConfig(
        name="motion-model", weight=0.7, options={"plane_model": "quadratic", "fit_gradient": "stopped"}
    ),
    TermConfig(
        name="label-distance", weight=0.7, where="unsupervised", mask="same-label", options={"radius_px": 5}
    ),
    TermConfig(name="transform-consistency", weight=0.7, where="things", mask="exact"),
]
VIEW = View(size=(24, 32), top_px=3.5, left_px=2.0, scale=1.25, left_to_right=True)


def smooth(rng: np.random.Generator, channels: int, size: float) -> Tensor:
    """Return a slowly varying field without integer values."""
    coarse = rng.normal(0, size, (BATCH, channels, 4, 5))
    field = torch.from_numpy(coarse).float()
    return torch.nn.functional.interpolate(field, (HEIGHT, WIDTH), mode="bilinear", align_corners=True)


def rough(rng: np.random.Generator, size: float) -> Tensor:
    """Return noise, so that no second difference is close to zero."""
    return torch.from_numpy(rng.normal(0, size, (BATCH, 2, HEIGHT, WIDTH)).astype(np.float32))


def make(seed: int) -> tuple[Prediction, FlowBatch]:
    """Return a batch with every optional field, and a prediction with every head that requires gradients."""
    rng = np.random.default_rng(seed)

    def blocks(values: tuple[int, ...]) -> Tensor:
        small = rng.choice(values, (BATCH, 4, 5))
        return torch.from_numpy(np.kron(small, np.ones((8, 8), np.int64)))

    def some(share: float) -> Tensor:
        return torch.from_numpy(rng.random((BATCH, HEIGHT, WIDTH)) < share)

    labels1 = blocks((0, 0, 3, 6, 8, 10, 10, 255))
    flow = smooth(rng, 2, 3.0)
    batch = FlowBatch(
        ids=("a", "b"),
        image1=(128 + smooth(rng, 3, 40)).clamp(0, 255),
        image2=(128 + smooth(rng, 3, 40)).clamp(0, 255),
        flow=flow,
        valid=some(0.7),
        labels1=labels1,
        labels2=torch.where(some(0.9), labels1.roll(2, 2), 255),
        instances1=blocks((0, 1, 2)),
        instances2=blocks((0, 1, 2)),
        occluded1=some(0.2),
    )
    prediction = Prediction(
        flows=[(flow + smooth(rng, 2, 1.5) + rough(rng, 0.3)).requires_grad_() for _ in range(UPDATES)],
        features1=smooth(rng, 6, 1.0)[..., ::8, ::8].clone().requires_grad_(),
        features2=smooth(rng, 6, 1.0)[..., ::8, ::8].clone().requires_grad_(),
        occlusion=smooth(rng, 1, 1.0)[:, 0].clone().requires_grad_(),
        segmentation1=smooth(rng, CLASSES, 1.0).requires_grad_(),
        segmentation2=smooth(rng, CLASSES, 1.0).requires_grad_(),
        backward_flow=-flow.roll(1, 3),
    )
    still, viewed = (
        [rough(rng, size)[..., :24, :32].clone().requires_grad_() for _ in range(UPDATES)]
        for size in (0.5, 2.0)
    )
    logits = smooth(rng, 1, 1.0)[:, 0, :24, :32].clone().requires_grad_()
    features = prediction.features1
    prediction.still = Prediction(flows=still, features1=features, features2=features, occlusion=logits)
    prediction.viewed = Viewed(VIEW, viewed)
    return prediction, batch


def value(result: Objective, term: TermConfig) -> Tensor:
    return result.values[TERMS[term.name].scalar].detach()
