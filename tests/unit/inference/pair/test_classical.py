"""Fusion of a network's flow with classical proposals: what it mends, and what it leaves alone."""

from itertools import pairwise, product

import cv2
import numpy as np
import pytest

from semraft.data.synthetic.world.driving_scene import scene
from semraft.inference.pair import classical
from semraft.metrics import evaluate_flow


@pytest.mark.extended
@pytest.mark.parametrize("index", [1, 4])
def test_a_wrong_part_is_replaced_and_the_rest_is_kept(index: int) -> None:
    sample = scene(0, index, (192, 384))
    flow = sample.flow.copy()
    flow[100:170, 60:300] += 8
    before = evaluate_flow(flow, sample.flow, sample.valid & ~sample.occluded1)
    found = classical.fuse_with_classical(sample.image1, sample.image2, flow, flow)
    after = evaluate_flow(found, sample.flow, sample.valid & ~sample.occluded1)
    assert before["fl"] > 15
    assert after["fl"] < before["fl"] / 3
    alone = classical.opencv_flow(sample.image1, sample.image2)
    right = classical.fuse_with_classical(sample.image1, sample.image2, sample.flow, sample.flow)
    kept, classic = (evaluate_flow(flow, sample.flow, sample.valid)["epe"] for flow in (right, alone))
    assert kept < 0.5 * classic


def test_a_plane_is_continued_where_it_leaves_the_frame(monkeypatch: pytest.MonkeyPatch) -> None:
    rng = np.random.default_rng(0)
    ground = cv2.GaussianBlur(rng.integers(0, 256, (400, 400, 3), np.uint8), (0, 0), 3)
    ground = cv2.normalize(ground, None, 0, 255, cv2.NORM_MINMAX)
    image1, image2 = (np.ascontiguousarray(ground[100:260, 100 - x : 340 - x]) for x in (0, 30))
    truth = np.broadcast_to(np.float32([30, 0]), (160, 240, 2))
    flow = truth.copy()
    flow[40:120, 205:] = 5  # Of these the match is right of the second frame.
    wrong = flow[..., 0] != 30
    mended = evaluate_flow(classical.fuse_with_classical(image1, image2, flow, flow), truth, wrong)["epe"]
    monkeypatch.setattr(classical, "PLANES", 0)
    left = evaluate_flow(classical.fuse_with_classical(image1, image2, flow, flow), truth, wrong)["epe"]
    assert mended < 0.5 * left


@pytest.mark.extended
def test_the_choice_along_a_row_is_the_best_there_is() -> None:
    rng = np.random.default_rng(1)
    for _ in range(5):
        costs = rng.random((3, 1, 6), dtype=np.float32)
        proposals = 3 * rng.random((3, 1, 6, 2), dtype=np.float32)
        grey = 20 * rng.random((1, 6), dtype=np.float32)

        def cost(
            choice: tuple[int, ...],
            costs: np.ndarray = costs,
            proposals: np.ndarray = proposals,
            grey: np.ndarray = grey,
        ) -> float:
            total = sum(costs[chosen, 0, place] for place, chosen in enumerate(choice))
            for place, (one, other) in enumerate(pairwise(choice)):
                pair = proposals[:, 0, place : place + 2]
                apart = np.linalg.norm(pair[one] - pair[other], axis=1)
                edge = np.exp(-0.1 * abs(grey[0, place] - grey[0, place + 1]))
                total += classical._SWITCH_COST * edge * min(apart.mean() / classical._SWITCH_PX, 1)
            return float(total)

        best = min(product(range(3), repeat=6), key=cost)
        assert tuple(classical._choose(costs, proposals, grey)[0]) == best


@pytest.mark.parametrize("size", [(64, 64), (67, 101)])
def test_frames_that_show_nothing_leave_the_flow_alone(size: tuple[int, int]) -> None:
    black = np.zeros((*size, 3), np.uint8)
    flow = np.full((*size, 2), 2.5, np.float32)
    found = classical.fuse_with_classical(black, black, flow, flow)
    assert np.isfinite(found).all()
    np.testing.assert_allclose(found[:40, :40], flow[:40, :40], atol=1e-3)


@pytest.mark.parametrize("value", [np.nan, np.inf, 1e30])
def test_the_flow_of_a_diverged_network_is_not_fused(value: float, rng: np.random.Generator) -> None:
    images = rng.integers(0, 256, (2, 64, 96, 3), dtype=np.uint8)
    flow = np.full((64, 96, 2), value, np.float32)
    np.testing.assert_array_equal(classical.fuse_with_classical(*images, flow, flow), flow)
