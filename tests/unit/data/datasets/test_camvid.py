"""CamVid's layout, and the scores of a decoder on it."""

from dataclasses import replace

import numpy as np
import pytest
import torch

import semraft
from semraft.data.checks.check import check_dataset
from semraft.data.datasets import camvid
from semraft.data.files.packed import pack
from semraft.evaluation.score_table import table
from semraft.models.heads import SegmentationDecoder
from semraft.sample.datasets import is_still
from tests.unit.data.datasets.camvid_tree import NAMES, save_camvid
from tests.unit.data.streets import COMMON, labels


@pytest.fixture
def root(tmp_path):
    return save_camvid(tmp_path / "CamVid")


@pytest.mark.parametrize("split", NAMES)
def test_every_frame_is_labeled_once_and_only_consecutive_frames_are_pairs(root, split):
    dataset = semraft.open_dataset("camvid", root, split)
    assert dataset.stills == (split != "val")
    assert [is_still(sample) for sample in dataset] == [split != "val", split != "val", True]
    for number, sample in enumerate(dataset):
        np.testing.assert_array_equal(sample.labels1, labels(number, COMMON))
        assert sample.labels2 is None
        assert not sample.valid.any()
    assert check_dataset(dataset).sound


def test_a_missing_frame_is_reported_and_not_bridged(root):
    (root / "val" / NAMES["val"][1]).unlink()
    dataset = camvid.index(root.parent, "val")
    assert [pair.is_still for pair in dataset.pairs] == [True, True]
    assert [problem.pair_id for problem in dataset.problems] == ["val/0016E5_07961"]


def test_a_pack_keeps_still_images(root, tmp_path):
    pack(lambda split: semraft.open_dataset("camvid", root, split), root, tmp_path / "pack", NAMES)
    for split in NAMES:
        source, packed = (semraft.open_dataset("camvid", at, split) for at in (root, tmp_path / "pack"))
        assert packed.stills == source.stills
        for expected, found in zip(source, packed, strict=True):
            assert is_still(found) == is_still(expected)
            for name in ("image1", "image2", "flow", "valid", "labels1", "labels2"):
                np.testing.assert_array_equal(getattr(found, name), getattr(expected, name))


@pytest.mark.parametrize(("split", "pairs"), [("val", 2), ("test", 0)])
def test_each_frame_is_segmented_once_and_stills_run_no_flow(root, split, pairs):
    torch.manual_seed(0)
    model = semraft.load("small")
    model.decoder = SegmentationDecoder(128, 0)
    segmented, flows = [], []
    model.decoder.register_forward_hook(lambda _, inputs, logits: segmented.extend(logits.argmax(1).numpy()))
    model.register_forward_hook(lambda *_: flows.append(1))
    settings = {"num_updates": 1, "start": "zero", "finish": "none", "precision": "float32"}
    scored = semraft.evaluate(model, "camvid", root=root, split=split, **settings)
    assert (len(segmented), len(flows)) == (3, pairs)
    found = np.stack(segmented)
    true = np.stack([labels(number, COMMON) for number in range(3)])
    ious = [np.sum((found == k) & (true == k)) / np.sum((found == k) | (true == k)) for k in COMMON]
    assert scored.metrics["miou_pct"] == pytest.approx(100 * np.mean(ious), abs=0.05)  # A few ties.
    assert ("temporal_consistency_pct" in scored.metrics) == bool(pairs)
    text = table({"model": scored})
    assert "flow: not measured" in text
    assert "nan" not in text
    assert ("--finish rigid" in table({"model": replace(scored, finish="rigid")})) == bool(pairs)
    assert f"road {scored.metrics['iou_pct_road']:.1f}" in " ".join(text.split())


def test_still_images_need_a_decoder(root):
    with pytest.raises(ValueError, match="decoder"):
        semraft.evaluate("small", "camvid", root=root, split="test")
