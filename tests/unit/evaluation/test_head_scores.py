"""The metrics of the heads, against per-pixel loops that are written from the definitions."""

from collections import Counter
from dataclasses import replace

import numpy as np
import pytest

from semraft.evaluation.evaluate import evaluate
from semraft.evaluation.head_scores import score_heads
from semraft.evaluation.score_table import table
from semraft.metrics import BY_LABELS, COVERED, METRICS, split_metric_name
from semraft.ops.classes import CLASSES
from semraft.sample import Estimate, FlowSample
from tests.helpers import make_sample
from tests.unit.evaluation.samples import guess, make_dataset, perfect


def by_hand(samples: list[FlowSample]) -> dict[str, float]:
    same: Counter[int] = Counter()
    either: Counter[int] = Counter()
    kinds = {"": Counter(), "_out_of_frame": Counter(), "_covered": Counter()}
    labeled = set()
    kept, seen = 0, 0
    for sample in samples:
        found = guess(sample)
        height, width = sample.valid.shape
        for y, x in np.ndindex(height, width):
            for truth, label in ((sample.labels1, found.labels1), (sample.labels2, found.labels2)):
                if truth[y, x] != 255:
                    labeled.add(int(truth[y, x]))
                    either.update({int(truth[y, x]), int(label[y, x])})
                    same.update({int(truth[y, x])} & {int(label[y, x])})
            right, down = x + sample.flow[y, x, 0], y + sample.flow[y, x, 1]
            inside = 0 <= right <= width - 1 and 0 <= down <= height - 1
            occluded, called = bool(sample.occluded1[y, x]), bool(found.occluded1[y, x])
            if sample.valid[y, x] and inside and not occluded:
                seen += 1
                kept += found.labels1[y, x] == found.labels2[round(float(down)), round(float(right))]
            own = "_covered" if inside else "_out_of_frame"
            for kind, counts in kinds.items():
                if not occluded or kind == "" or (sample.valid[y, x] and kind == own):
                    counts[occluded, called] += 1
    scores = {f"iou_pct_{CLASSES[k].name}": 100 * same[k] / either[k] for k in labeled}
    scores |= {"miou_pct": np.mean(list(scores.values())), "temporal_consistency_pct": 100 * kept / seen}
    for kind, counts in kinds.items():
        hits = 2 * counts[True, True]
        scores[f"occlusion_f1_pct{kind}"] = 100 * hits / (hits + counts[True, False] + counts[False, True])
    return scores


def test_scores_of_heads_are_pooled_over_pixels(rng: np.random.Generator) -> None:
    samples = [make_sample(rng, 37 + i, 53 - i) for i in range(3)]
    scored = evaluate(guess, make_dataset(samples))
    expected = by_hand(samples)
    found = {name: value for name, value in scored.metrics.items() if name in expected or "iou" in name}
    assert found == pytest.approx(expected)
    assert all(split_metric_name(name)[0] in METRICS for name in expected)
    alone = evaluate(guess, make_dataset(samples[1:2]))
    assert {name: scored.per_sample[1][name] for name in by_hand(samples[1:2])} == pytest.approx(
        {name: alone.metrics[name] for name in by_hand(samples[1:2])}
    )


def test_a_perfect_head_and_one_without(rng: np.random.Generator) -> None:
    dataset = make_dataset([make_sample(rng)])
    plain = evaluate(lambda given: [given.flow], dataset).metrics
    assert not [name for name in plain if "iou" in name or "occlusion" in name or "consistency" in name]
    whole = evaluate(perfect, dataset).metrics
    for name in ("miou_pct", "occlusion_f1_pct", "occlusion_f1_pct_covered"):
        assert whole[name] == 100


def moving_square(rng: np.random.Generator) -> tuple[FlowSample, np.ndarray]:
    """Return a square that moves by 6 px over a background, and the pixels that it covers."""
    image1 = rng.integers(0, 256, (40, 60, 3), np.uint8)
    image2 = image1.copy()
    image2[10:30, 16:36] = image1[10:30, 10:30]
    flow = np.zeros((40, 60, 2), np.float32)
    flow[10:30, 10:30, 0] = 6
    flow[:, -5:, 0] = 9  # These pixels leave the frame.
    covered = np.zeros((40, 60), bool)
    covered[10:30, 30:36] = True
    valid = np.ones_like(covered)
    sample = FlowSample(id="a", scene="a", dataset="a", image1=image1, image2=image2, flow=flow, valid=valid)
    return sample, covered


def test_covered_scores_are_means_over_pairs_and_ignore_leaving_pixels(rng: np.random.Generator) -> None:
    sample, covered = moving_square(rng)
    leaving = sample.flow[..., 0] == 9
    half = covered & (np.arange(60) < 33)
    masks = iter([half | leaving, leaving])
    dataset = make_dataset([replace(sample, id=name, occluded1=covered | leaving) for name in "ab"])
    scored = evaluate(lambda given: Estimate(flows=[given.flow], occluded1=next(masks)), dataset)
    assert [scored.metrics[name] for name in COVERED] == pytest.approx([100, 25, 100 / 3])
    assert scored.metrics["occlusion_f1_pct"] > 80
    assert not scored.substitutes


def test_only_dense_flow_replaces_missing_masks(rng: np.random.Generator) -> None:
    sample, covered = moving_square(rng)
    found = Estimate(flows=[sample.flow], occluded1=covered)
    dense = evaluate(lambda _: found, make_dataset([sample]))
    assert dense.metrics["covered_f1_pct"] > 85
    assert "derived from the ground-truth flow" in table({"head": dense})
    sparse = evaluate(lambda _: found, make_dataset([replace(sample, sparse=True)]))
    assert not sparse.metrics.keys() & COVERED


def test_consistency_follows_the_prediction_only_without_ground_truth(rng: np.random.Generator) -> None:
    sample, _ = moving_square(rng)
    stripes = np.tile(np.uint8([0, 1]), (40, 30))
    shift = np.tile(np.float32([1, 0]), (40, 60, 1))
    found = Estimate(flows=[shift], labels1=stripes, labels2=1 - stripes)
    for valid, expected in ((sample.valid, 0), (~sample.valid, 100)):
        scored = evaluate(lambda _: found, make_dataset([replace(sample, valid=valid)]))
        assert scored.metrics["temporal_consistency_pct"] == expected


def test_absent_classes_and_unlabeled_predictions_only_count_as_misses(rng: np.random.Generator) -> None:
    sample = replace(moving_square(rng)[0], labels1=np.zeros((40, 60), np.uint8))
    found = Estimate(flows=[sample.flow], labels1=np.tile(np.uint8([0, 0, 2, 255]), (40, 15)))
    assert evaluate(lambda _: found, make_dataset([sample])).metrics["miou_pct"] == 50


def test_without_a_mask_the_labels_reveal_the_occluded_pixels(rng):
    labels1, labels2 = np.zeros((2, 40, 60), np.uint8)
    labels1[10:30, 10:30] = labels2[10:30, 16:36] = 10
    flow = np.where(labels1[..., None], np.float32([6, 0]), np.float32(0))
    valid = np.ones((40, 60), bool)
    valid[:, 35:] = False  # This leaves five of the six covered columns.
    sample = replace(make_sample(rng, 40, 60), flow=flow, valid=valid, labels1=labels1, labels2=labels2)
    marked = np.zeros_like(valid)
    marked[10:30, 32:40] = True  # Three of these columns are valid.
    count, total = score_heads(sample, Estimate(flows=[flow], occluded1=marked), None).ratios[BY_LABELS]
    assert total / count == pytest.approx(100 * 2 * 3 / (3 + 5))
