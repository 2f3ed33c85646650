"""The inputs that terms require, the pixels that they act on, and errors before the first step."""

import inspect
from dataclasses import replace

import numpy as np
import pytest
import torch
from scipy.ndimage import label as connected

from semraft import losses
from semraft.config import LossConfig, TermConfig, parse_term
from semraft.losses.auxiliary_term import COMMON_OPTIONS, DECODED, PASSES, option_values, own_options
from semraft.losses.masks import occluded_pixels, region
from semraft.losses.objective import objective, term_inputs
from semraft.losses.terms import TERMS, check_terms, needed_passes
from semraft.ops.classes import CLASSES, PLANAR, RIGID, THINGS
from semraft.ops.labels import first_pixels, first_pixels_by_hooking, segment_ids, unique_labels
from semraft.sample import OPTIONAL_FIELDS, FlowBatch, Prediction

EVERYTHING = frozenset(OPTIONAL_FIELDS)
HEADS = frozenset({"occlusion", "segmentation1", "segmentation2"})


def test_groups_of_classes() -> None:
    names = {entry.id: entry.name for entry in CLASSES}
    assert [names[c] for c in THINGS] == ["person", "two_wheeler", "car", "large_vehicle"]
    assert [names[c] for c in PLANAR] == ["road", "sidewalk", "terrain", "building", "barrier"]
    assert {names[c] for c in set(names) - {*PLANAR, *RIGID}} == {"vegetation", "sky"}


def test_a_term_that_does_not_declare_the_option_has_a_control_that_needs_no_labels(monkeypatch) -> None:
    monkeypatch.setitem(TERMS, "mine", replace(TERMS["semantic-v1"], place=()))
    check_terms(LossConfig(terms=(parse_term("mine:1,labels=none"),)), {"unlabeled": frozenset()})
    with pytest.raises(ValueError, match="labels1"):
        check_terms(LossConfig(terms=(parse_term("mine:1"),)), {"unlabeled": frozenset()})


@pytest.mark.parametrize(
    ("term", "named"), [("smoothness:1,where=car", "where"), ("label-warp:1", "control")]
)
def test_a_control_that_would_do_nothing_is_rejected(term: str, named: str) -> None:
    with pytest.raises(ValueError, match=named):
        parse_term(f"{term},labels=none")


def test_regions() -> None:
    labels = torch.tensor([[[0, 6, 7], [8, 10, 255]]])
    trusted = torch.tensor([[[True, False, False], [True, True, False]]])
    expected = {
        "all": [[1, 1, 1], [1, 1, 1]],
        "unsupervised": [[0, 1, 1], [0, 0, 1]],
        "things": [[0, 0, 0], [1, 1, 0]],
        "static": [[1, 1, 1], [0, 0, 0]],
        "car": [[0, 0, 0], [0, 1, 0]],
        "car+vegetation": [[0, 1, 0], [0, 1, 0]],
    }
    for where, pixels in expected.items():
        assert region(where, labels, trusted)[0].int().tolist() == pixels
    assert region("unsupervised", None, trusted)[0].int().tolist() == expected["unsupervised"]
    with pytest.raises(ValueError, match=r"cars: choose from road, .*large_vehicle"):
        region("cars", labels, trusted)


def test_segment_ids_and_present_classes() -> None:
    labels = torch.tensor([[[0, 0, 10], [10, 8, 255]], [[3, 255, 10], [10, 10, 10]]])
    instances = torch.tensor([[[0, 5, 1], [2, 1, 1]], [[1, 2, 2], [1, 1, 0]]])
    ids = segment_ids(labels, instances)
    assert ids.tolist() == [[[0, 0, 266], [522, 264, 255]], [[3, 255, 522], [266, 266, 10]]]
    found, places = unique_labels(ids)
    assert found.tolist() == [0, 3, 10, 264, 266, 522]
    known = ids != 255
    assert torch.equal(found[places][known], ids[known])


def spiral(height: int, width: int) -> np.ndarray:
    ids = np.zeros((height, width), np.int64)
    for ring in range(0, min(height, width) // 2, 2):
        bottom, right = height - 1 - ring, width - 1 - ring
        ids[ring, max(ring - 2, 0) : right + 1] = ids[bottom, ring : right + 1] = 7
        ids[ring : bottom + 1, right] = ids[ring + 2 : bottom + 1, ring] = 7
    return ids


@pytest.mark.parametrize("find", [first_pixels, first_pixels_by_hooking])
def test_each_pixel_gets_the_first_of_its_segment(find, rng: np.random.Generator) -> None:
    """Random regions have branches that merge further down, and a spiral has the longest paths."""
    maps = np.stack(
        [rng.choice([0, 7, 255], (40, 60), p=[0.6, 0.3, 0.1]), spiral(40, 60), spiral(40, 60)[::-1]]
    )
    for ids, found in zip(maps, find(torch.from_numpy(maps)), strict=True):
        expected = np.arange(ids.size).reshape(ids.shape)
        for value in (0, 7):
            parts, count = connected(ids == value)
            for part in range(1, count + 1):
                expected[parts == part] = expected[parts == part].min()
        assert found.tolist() == expected.ravel().tolist()


def test_needs_follow_the_options() -> None:
    """A missing input must be reported at the start, not when the term first becomes active."""
    needs = {
        "smoothness:1": (("labels1",), ()),
        "smoothness:1,boundary=instance": (("labels1", "instances1"), ()),
        "signed-distance:1,boundary=instance": (
            ("labels1", "labels2", "instances1", "instances2", "occluded1"),
            (),
        ),
        "label-warp:1,mask=forward-backward": (("labels1", "labels2"), ("backward_flow",)),
        "label-warp:1,mask=none": (("labels1", "labels2"), ()),
        "census:1,mask=none": ((), ()),
        "census:1,mask=predicted,where=things": (("labels1",), ("occlusion",)),
        "census:1,mask=none,where=unsupervised": ((), ()),
        "occlusion:1": (("occluded1",), ("occlusion",)),
        "occlusion:1,mask=forward-backward": ((), ("occlusion", "backward_flow")),
        "temporal-consistency:1": (("occluded1",), DECODED),
        "signed-distance:1,where=things,labels=decoder": (("occluded1",), DECODED),
        "smoothness:1,labels=decoder,mask=same-label": ((), DECODED),
        "census:1,where=car,labels=decoder,mask=forward-backward": ((), ("backward_flow", *DECODED)),
        "zero-forcing:1": ((), ("still",)),
        "transform-consistency:1": ((), ("viewed",)),
        "transform-consistency:1,where=things,mask=exact": (("labels1", "occluded1"), ("viewed",)),
    }
    for text, (fields, heads) in needs.items():
        chosen = parse_term(text)
        assert TERMS[chosen.name].needed_fields(chosen) == fields
        assert TERMS[chosen.name].needed_heads(chosen) == heads
        config = LossConfig(terms=(chosen,))
        check_terms(config, {"some": EVERYTHING}, HEADS)
        assert needed_passes(config) == PASSES.intersection(heads)
        for field in fields:
            with pytest.raises(ValueError, match=rf"needs {field}.*'some'"):
                check_terms(config, {"some": EVERYTHING - {field}}, HEADS)
        for head in set(heads) - PASSES:
            with pytest.raises(ValueError, match=rf"needs {head}.*network"):
                check_terms(config, {"some": EVERYTHING}, HEADS - {head})


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("label-warp:1,order=1", "'label-warp'.* order.*where, mask, labels, boundary"),
        ("smoothness:1,sort=3", "'smoothness'.* sort.*boundary, order, penalty"),
        ("smoothness:1,order=3", "'smoothness'.*order.*'3'.*1, 2"),
        ("label-distance:1,radius-px=far", "'label-distance'.*radius-px.*'far'.*whole number"),
        ("boundary-weight:1,gain=high", "'boundary-weight'.*gain.*'high'.*number"),
        ("matching:1,where=things", "'matching'.*no option where"),
        ("census:1,where=cars", "class cars"),
        ("occlusion:1,mask=predicted", "does not support mask=predicted"),
        ("smoothness:1,labels=decoder,boundary=instance", "labels=decoder provides no instances"),
        ("segmentation:1,labels=decoder", "'segmentation'.*no option labels"),
        (
            "zero-forcing:1,where=things",
            "'zero-forcing'.*no option where",
        ),
    ],
)
def test_options_that_make_no_sense_are_refused(text: str, complaint: str) -> None:
    with pytest.raises(ValueError, match=complaint):
        check_terms(LossConfig(terms=(parse_term(text),)), {"some": EVERYTHING}, HEADS)


def test_occluded_pixels_can_be_left_out_of_the_flow_loss() -> None:
    truth = torch.zeros(2, 2, 8, 9)
    valid, occluded = torch.ones(2, 8, 9, dtype=torch.bool), torch.zeros(2, 8, 9, dtype=torch.bool)
    valid[0, :, :2], occluded[0, :4], occluded[1, :, 3:] = False, True, True
    flow = torch.full_like(truth, 50.0)
    flow[0, 0, 4:, 2:], flow[0, 1, 4:, 2:] = 1.0, 2.0  # 28 pixels, an error of 3.
    flow[1, :, :, :3] = 0.25  # 24 pixels, an error of 0.5.
    flow.requires_grad_()
    image = torch.zeros(2, 3, 8, 9)
    batch = FlowBatch(ids=("a", "b"), image1=image, image2=image, flow=truth, valid=valid, occluded1=occluded)
    config = LossConfig(occluded="leave-out")
    prediction = Prediction(flows=[flow], features1=truth, features2=truth)
    found = objective(prediction, batch, config)
    assert found.total.item() == pytest.approx((28 * 3 + 24 * 0.5) / 52)
    (gradient,) = torch.autograd.grad(found.total, flow)
    assert torch.equal(gradient.abs().sum(dim=1) > 0, valid & ~occluded)
    kept = objective(prediction, batch, LossConfig())
    assert kept.total.item() > 10
    of_kitti = replace(batch, occluded1=None, valid_noc=valid & ~occluded)
    assert objective(prediction, of_kitti, config).total == found.total
    check_terms(config, {"world": EVERYTHING, "kitti": frozenset({"valid_noc"})})
    with pytest.raises(ValueError, match=r"leave-out.*occluded1.*'viper'"):
        check_terms(config, {"world": EVERYTHING, "viper": EVERYTHING - {"occluded1", "valid_noc"}})


def test_masks_by_name() -> None:
    flow = torch.zeros(2, 2, 6, 9)
    flow[:, 0, :, 8] = 3
    labels = torch.zeros(2, 6, 9, dtype=torch.int64)
    exact = torch.rand(2, 6, 9) > 0.5
    prediction = Prediction(
        flows=[flow + 100, flow],
        features1=flow,
        features2=flow,
        occlusion=torch.where(exact, -1.0, 1.0),
        backward_flow=torch.zeros_like(flow),
    )
    batch = FlowBatch(
        ids=("a", "b"),
        image1=flow.repeat(1, 2, 1, 1)[:, :3],
        image2=flow.repeat(1, 2, 1, 1)[:, :3],
        flow=flow,
        valid=exact,
        labels1=labels,
        labels2=(~exact).long(),
        occluded1=exact,
    )
    left = torch.zeros_like(exact)
    left[:, :, 8] = True
    expected = {"exact": exact, "predicted": ~exact, "same-label": ~exact, "forward-backward": left}
    for name, hidden in expected.items():
        found = occluded_pixels(name, prediction, batch)
        assert found is not None
        assert torch.equal(found, hidden)
    assert occluded_pixels("none", prediction, batch) is None
    chosen = TermConfig(name="label-warp")
    assert torch.equal(term_inputs(chosen, prediction, batch, exact).acting, ~exact)
    trustless = TermConfig(name="census", where="unsupervised", mask="forward-backward")
    inputs = term_inputs(trustless, prediction, batch, exact)
    assert torch.equal(inputs.acting, ~exact & ~left)


def test_defaults_of_the_command_line_are_those_of_the_functions() -> None:
    for name, term in TERMS.items():
        function = getattr(losses, name.replace("-", "_"), None)
        if function is None:  # The function of semantic-v1 has another name.
            continue
        parameters = inspect.signature(function).parameters
        for option, own in own_options(term).items():
            if option in ("along", "balanced"):  # These select the inputs or another function.
                continue
            if option == "classes":  # The function takes ids instead of names.
                continue
            renamed = {"fit_gradient": "gradient"}.get(option, option)
            assert parameters[renamed].default == own.default, (name, option)


def test_every_option_belongs_to_a_term() -> None:
    places = {option for term in TERMS.values() for option in term.place}
    fields = set(TermConfig.__dataclass_fields__)
    assert places == fields - COMMON_OPTIONS
    assert not {option for term in TERMS.values() for option in own_options(term)} & fields


@pytest.mark.parametrize("name", ["label-warp", "signed-distance", "smoothness", "census"])
def test_labels_of_the_decoder_take_the_place_of_the_data_s(name: str) -> None:
    torch.manual_seed(0)
    truth, seen = torch.randint(0, 12, (2, 2, 24, 40)), torch.randint(8, 12, (2, 2, 24, 40))
    flow = torch.randn(2, 2, 24, 40, requires_grad=True)
    logits = [8.0 * torch.nn.functional.one_hot(frame, 12).movedim(-1, 1).float() for frame in seen]
    for frame in logits:
        frame.requires_grad_()
    images = torch.rand(2, 2, 3, 24, 40) * 255
    prediction = Prediction(
        flows=[flow], features1=flow, features2=flow, segmentation1=logits[0], segmentation2=logits[1]
    )
    batch = FlowBatch(
        ids=("a", "b"),
        image1=images[0],
        image2=images[1],
        flow=torch.zeros_like(flow),
        valid=torch.ones(2, 24, 40, dtype=torch.bool),
    )
    scalar = TERMS[name].scalar
    plain, decoder = (
        LossConfig(terms=(parse_term(f"{name}:1,where=car+person,mask=same-label{more}"),))
        for more in ("", ",labels=decoder")
    )
    of_seen = objective(prediction, replace(batch, labels1=seen[0], labels2=seen[1]), plain)
    of_truth = objective(prediction, replace(batch, labels1=truth[0], labels2=truth[1]), plain)
    of_decoder = objective(prediction, replace(batch, labels1=truth[0], labels2=truth[1]), decoder)
    unlabelled = objective(prediction, batch, decoder)
    assert torch.equal(of_decoder.values[scalar], of_seen.values[scalar])
    assert torch.equal(of_decoder.values[scalar], unlabelled.values[scalar])
    assert not torch.allclose(of_decoder.values[scalar], of_truth.values[scalar])
    of_decoder.total.backward()
    assert flow.grad is not None
    assert all(frame.grad is None for frame in logits)


def test_a_head_counts_as_trained_only_if_it_gets_a_gradient() -> None:
    for text, heads in (
        ("segmentation:1", DECODED),
        ("temporal-consistency:1", DECODED),
        ("temporal-consistency:1,gradient=flow", ()),
        ("signed-distance:1,labels=decoder", ()),
    ):
        chosen = parse_term(text)
        assert TERMS[chosen.name].taught_heads(chosen) == heads


@pytest.mark.parametrize("name", TERMS)
def test_the_default_of_each_option_can_be_stated(name):
    defaults = option_values(TERMS[name], TermConfig(name=name))
    stated = "".join(f",{key}={value}".lower() for key, value in defaults.items() if value is not None)
    assert option_values(TERMS[name], parse_term(f"{name}:1{stated}")) == defaults
