"""A new loss, and its study."""

import semraft
from semraft.config import changed, with_terms
from semraft.config.recipes import RECIPES
from semraft.losses.reduction import refinement_means
from semraft.studies import Study


def edge_smoothness(inputs, *, sharpness: float = 0.05):
    """Horizontal smoothness of the flow inside classes, weaker at edges of the image."""
    weight = (-sharpness * inputs.batch.image1.diff(dim=-1).abs().mean(dim=1)).exp()
    same_class = inputs.labels1.diff(dim=-1) == 0
    is_labeled = inputs.labels1[..., 1:] != 255

    def pixel_loss(flows):  # (iterations, B, 2, H, W) -> a loss per pixel, and the pixels that count
        return weight * flows.diff(dim=-1).abs().sum(dim=2), same_class & is_labeled

    return refinement_means(pixel_loss, inputs.flows)


TERMS = {"edge": semraft.Term(values=edge_smoothness, needs=("labels1",))}

base = changed(RECIPES["world-base"].config, optim={"steps": 200})
control = with_terms(base, "edge:0.5,labels=none")
study = Study(
    name="edge",
    about="Does edge-aware smoothness inside classes lower the error?",
    variants={"base": base, "edge": with_terms(base, "edge:0.5"), "control": control},
    base="base",
    seeds=(0, 1, 2),
)
