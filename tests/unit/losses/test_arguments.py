"""The public losses accept the usual forms of their arguments and reject all others by name."""

import inspect

import pytest
import torch

from semraft import losses
from semraft.sample import Prediction

B, H, W = 2, 24, 40
WITH_FLOWS = [
    name for name in losses.__all__ if "flows" in inspect.signature(getattr(losses, name)).parameters
]


def arguments_of(name):
    """Return valid values for the tensor parameters of a loss, with a list of one flow."""
    generator = torch.Generator().manual_seed(0)

    def normal(*shape):
        return torch.randn(shape, generator=generator)

    labels = torch.zeros(B, H, W, dtype=torch.int64)
    labels[0, 5:17, 9:30], labels[1, 2:14, 14:33] = 10, 8
    values = {
        "flows": [normal(B, 2, H, W)],
        **{key: normal(B, 2, H, W) for key in ("flow", "flow_gt", "transformed_flow")},
        **{key: (128 + 40 * normal(B, 3, H, W)).clamp(0, 255).round() for key in ("image1", "image2")},
        **{key: normal(B, H, W) > -1 for key in ("valid", "mask", "occluded")},
        **{"labels1": labels, "segments1": labels, "labels2": labels.roll(2, dims=2)},
        **{key: normal(B, H, W) for key in ("logits", "occlusion")},
        **{key: normal(B, 12, H, W) for key in ("logits1", "logits2")},
        **{key: normal(B, 6, H // 8, W // 8) for key in ("features1", "features2")},
        "mixtures": [normal(B, 4, H, W)],
    }
    if name == "occlusion_from_flow":  # Scattered gaps would be sparse ground truth.
        values["valid"] = labels == 0
    parameters = inspect.signature(getattr(losses, name)).parameters
    return {key: values[key] for key in parameters if key in values}


@pytest.mark.parametrize("name", WITH_FLOWS)
def test_one_flow_a_list_and_a_stack_give_the_same_loss(name):
    loss, arguments = getattr(losses, name), arguments_of(name)
    (flow,) = arguments["flows"]
    expected = loss(**arguments)
    assert expected > 0
    for flows in (flow, (flow,), flow[None], Prediction(flows=[flow])):
        torch.testing.assert_close(loss(**arguments | {"flows": flows}), expected)
    if "mixtures" in arguments:
        arguments["mixtures"] *= 2
    per_iteration = loss(**arguments | {"flows": torch.stack([2 * flow, flow]), "gamma": None})
    torch.testing.assert_close(per_iteration[1], expected)


@pytest.mark.parametrize("name", losses.__all__)
def test_float_masks_and_uint8_labels_and_images_give_the_same_loss(name):
    loss, arguments = getattr(losses, name), arguments_of(name)
    other = dict(arguments)
    for key, value in arguments.items():
        if key in ("valid", "mask", "occluded"):
            other[key] = value.float()[:, None]
        elif key.startswith(("labels", "segments", "image")):
            other[key] = value.byte()
    assert torch.equal(loss(**other), loss(**arguments))


@pytest.mark.parametrize("name", losses.__all__)
def test_a_wrong_shape_or_type_is_named(name):
    loss, arguments = getattr(losses, name), arguments_of(name)
    for place, (key, value) in enumerate(arguments.items()):
        tensor = value[0] if key in ("flows", "mixtures") else value
        wrong = [tensor[0], tensor.numpy()]
        if key in ("flows", "flow_gt", "image1"):
            wrong.append(tensor.permute(0, 2, 3, 1))
        if place:  # Both would broadcast without an error.
            wrong.append(tensor[:1])
        if key.startswith(("labels", "segments")):
            wrong.append(tensor.float())
        for given in wrong:
            with pytest.raises(ValueError, match=f"^{key}: expected"):
                loss(**arguments | {key: given})


@pytest.mark.parametrize("key", ["image1", "image2"])
@pytest.mark.parametrize(("scale", "shift", "named"), [(127.5, 1, "-1..1"), (255, 0, "0..1")])
def test_normalized_images_are_rejected(key, scale, shift, named):
    arguments = arguments_of("census")
    with pytest.raises(ValueError, match=f"^{key} .* {named}"):
        losses.census(**arguments | {key: arguments[key] / scale - shift})


def test_nearly_black_images_are_accepted():
    arguments = arguments_of("census")
    dark = {key: (arguments[key] > 128).float() for key in ("image1", "image2")}
    assert losses.census(**arguments | dark).isfinite()


@pytest.mark.parametrize(
    ("name", "option", "value"),
    [
        ("smoothness", "order", 3),
        ("smoothness", "penalty", "l2"),
        ("sequence_loss", "normalize", "mean"),
        ("motion_model", "plane_model", "affine"),
        ("temporal_consistency", "gradient", "none"),
        ("census", "gamma", torch.ones(B, H, W)),
        ("census", "flows", []),
    ],
)
def test_an_invalid_option_is_named(name, option, value):
    with pytest.raises(ValueError, match=f"^{option}"):
        getattr(losses, name)(**arguments_of(name) | {option: value})
