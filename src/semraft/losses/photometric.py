"""The census loss, a photometric difference between frame 1 and the warped frame 2."""

from jaxtyping import Bool, Float
from torch import Tensor

from semraft.losses.arguments import checked_loss
from semraft.losses.auxiliary_term import PLACE, Term, TermInputs
from semraft.losses.reduction import Flows, Loss, PixelLoss, PixelValues, at_least_float32, over_refinements
from semraft.ops.census import census_difference, complete_patch_mask, grey
from semraft.ops.image_range import describe_range, normalized_range
from semraft.ops.warp import warp


@checked_loss
def census(
    flows: Flows,
    image1: Float[Tensor, "B 3 H W"],
    image2: Float[Tensor, "B 3 H W"],
    mask: Bool[Tensor, "B H W"],
    gamma: float | None = 0.8,
) -> Loss:
    """Compute the soft 7 x 7 census difference between frame 1 and frame 2 warped by the flow.

    The loss ranges from 0 to 1 and needs no ground truth (UnFlow, Meister et al., AAAI 2018). A pixel counts
    if it is in `mask` and its whole patch lies inside frame 1 and, after warping, inside frame 2.

    Args:
        flows: One flow (B, 2, H, W) in pixels, or a list or stack with one flow per iteration.
        image1: Frame 1 as RGB values in 0..255, (B, 3, H, W).
        image2: Frame 2.
        mask: The pixels that count, usually those that are not occluded.
        gamma: The decay of the iteration weights. With None, one value per iteration is returned.

    Raises:
        ValueError: An image seems to be normalized to -1..1 or 0..1.

    Examples:
        >>> image1 = torch.randint(256, (1, 3, 16, 24), dtype=torch.uint8)
        >>> flow = torch.tensor([2.0, 0.0]).view(1, 2, 1, 1).expand(1, 2, 16, 24)
        >>> semraft.losses.census(flow, image1, image1.roll(2, dims=3), torch.ones(1, 16, 24)).item() < 1e-4
        True
    """
    for name, image in (("image1", image1), ("image2", image2)):
        if value_range := normalized_range(image):
            raise ValueError(describe_range(name, value_range))
    return over_refinements(_warped_difference(image1, image2, mask), flows, gamma)


def _warped_difference(image1: Tensor, image2: Tensor, mask: Bool[Tensor, "B H W"]) -> PixelLoss:
    """Return the per-pixel loss of `census`."""
    grey1, grey2 = (grey(at_least_float32(image)) for image in (image1, image2))

    def pixel_loss(flows: Float[Tensor, "t B 2 H W"]) -> PixelValues:
        warped, seen = warp(grey2[:, None], flows.to(grey2.dtype))
        return census_difference(grey1, warped.squeeze(2)), mask & complete_patch_mask(seen)

    return pixel_loss


def _census(inputs: TermInputs) -> Loss:
    """Compute the term without the range check of `census`, which would wait for the GPU."""
    pixel_loss = _warped_difference(inputs.batch.image1, inputs.batch.image2, inputs.acting)
    return over_refinements(pixel_loss, inputs.flows, gamma=None)


CENSUS = Term(
    values=_census,
    scalar="census_loss",
    about="soft 7 x 7 census difference between frame 1 and the warped frame 2",
    source="UnFlow, Meister et al., AAAI 2018",
    place=PLACE,
    mask="exact",
)
