"""The occlusion mask of `mask=flow`, which the loader derives from the ground-truth flow.

The mask is derived before the augmentation, which then treats it like a mask from a file. It therefore does
not depend on the color changes, and erased boxes are marked exactly.
"""

from dataclasses import replace

from semraft.ops.collisions import derive_occlusion
from semraft.sample import Choose, FlowDataset, FlowSample, Pair, Window
from semraft.storage.user_code import PluginError

MARGIN_PX = 16
"""The border that is read around a crop, to find the surfaces that move into it."""


def with_derived_occlusion(dataset: FlowDataset) -> FlowDataset:
    """Return a dataset whose training batches have the field `occluded_by_flow`.

    Raises:
        ValueError: The ground truth is sparse.
    """
    if dataset.sparse:
        raise ValueError(_describe_sparse(dataset))
    return replace(dataset, provides=dataset.provides | {"occluded_by_flow"})


def read_with_occlusion(
    dataset: FlowDataset, pair: Pair, choose: Choose
) -> tuple[FlowSample, tuple[int, int]]:
    """Return the result of `dataset.read_part`, with the field `occluded_by_flow`."""
    inner: list[Window] = []

    def choose_wider(frame: tuple[int, int]) -> Window:
        window = choose(frame)
        top, left = max(window.top - MARGIN_PX, 0), max(window.left - MARGIN_PX, 0)
        bottom = min(window.top + window.height + MARGIN_PX, frame[0])
        right = min(window.left + window.width + MARGIN_PX, frame[1])
        inner.append(window._replace(top=window.top - top, left=window.left - left))
        return Window(top, left, bottom - top, right - left)

    wider, frame = dataset.read_part(pair, choose_wider)
    if wider.sparse:  # A custom dataset may declare this only in its samples.
        raise PluginError(_describe_sparse(dataset))
    occluded = derive_occlusion(wider.image1, wider.image2, wider.flow, wider.valid)
    return replace(wider, occluded_by_flow=occluded).part(inner[-1]), frame


def _describe_sparse(dataset: FlowDataset) -> str:
    return (
        f"mask=flow needs dense ground-truth flow, but the flow of dataset {dataset.name!r} is sparse: "
        "use mask=forward-backward, or train on other data"
    )
