"""The configurations that train the heads `segmentation` and `warp-occlusion` (docs/train.md)."""

from semraft.config.changes import changed, with_terms
from semraft.config.data import AugmentConfig, DataConfig
from semraft.config.run import Head, ModelConfig, OptimConfig, RunConfig

Described = dict[str, tuple[str, RunConfig]]
"""The description and the configuration of each recipe, by name."""

HEAD_LR = 5e-3
SEGMENTATION = "segmentation:1,balance=0.5,dice=1"
OCCLUSION = "occlusion:1,mask=flow,balanced=true"
TEMPORAL = "temporal-consistency:{weight},along=truth"
"""Along the true flow, the loss cannot bend the flow to fit wrong classes, and it needs no iterations."""
LABEL_WARP = "label-warp:share=0.4,where=things,measure-after=500,ramp=1000"
"""The term waits until an occlusion head has learned a usable mask."""

CAMVID = with_terms(
    RunConfig(
        data=DataConfig(
            train="camvid",
            validation=("camvid",),
            crop=(320, 384),
            small_frames="enlarge",
            # Color and the upright position are evidence of a class, so they change less than for the flow.
            augment=AugmentConfig(
                min_log2_scale=-0.15,
                max_log2_scale=0.3,
                max_log2_stretch=0.1,
                vertical_flip_probability=0.0,
                brightness=0.25,
                contrast=0.2,
                saturation=0.2,
                hue_turns=0.01,
                asymmetric_probability=0.0,
                eraser_probability=0.0,
            ),
        ),
        model=ModelConfig(weights="small", heads=("segmentation",), freeze=("flow",)),
        optim=OptimConfig(steps=1200, batch=2, head_lr=HEAD_LR, head_optimizer="muon", weight_decay=0.05),
        validation_updates=8,
        validate_start=False,
        validate_every=600,
        checkpoint_every=100,
        log_every=50,
    ),
    SEGMENTATION,
)

ON_LABELS: Described = {
    "camvid": (
        "train a segmentation decoder on CamVid; the flow stays the same",
        CAMVID,
    ),
    "camvid-backbone": (
        "camvid with the features of DINOv2, which are more accurate and slower",
        changed(CAMVID, model={"backbone": "facebook/dinov2-small"}, optim={"steps": 400}),
    ),
    "camvid-temporal": (
        "reduce a decoder's flicker; needs --weights of camvid",
        changed(
            with_terms(CAMVID, TEMPORAL.format(weight=20) + ",mask=none,ramp=30"),
            data={"augment": {"still_motion_px": 16.0}},
            optim={"steps": 200, "head_lr": 1e-3},
        ),
    ),
    "files-segmentation": (
        "train a segmentation decoder on your labeled images, with your own classes",
        changed(CAMVID, data={"train": "files", "validation": ("files",)}),
    ),
}


def on_viper(base: RunConfig) -> Described:
    """Return the original study's next steps, each as a change of the configuration `base`."""

    def with_heads(heads: tuple[Head, ...], *terms: str) -> RunConfig:
        optim = {"head_lr": HEAD_LR, "head_optimizer": "muon"}
        return changed(with_terms(base, *terms), model={"heads": heads}, optim=optim)

    # A decoder that has not learned its classes would satisfy this loss with a single class.
    temporal = TEMPORAL.format(weight=10) + ",mask=flow,ramp=2000"
    alone = changed(
        with_heads(("warp-occlusion",), OCCLUSION),
        data={"validation": ("viper",)},
        model={"freeze": ("flow",)},
        optim={"steps": 2000, "batch": 2},
        validate_start=False,
        validate_every=1000,
    )
    return {
        "viper-segmentation": (
            "viper-baseline with a segmentation decoder for both frames",
            with_heads(("segmentation",), SEGMENTATION),
        ),
        "viper-temporal": (
            "viper-segmentation with a temporal consistency loss on the visible pixels",
            with_heads(("segmentation",), SEGMENTATION, temporal),
        ),
        "viper-heads": (
            "viper-temporal with an occlusion head",
            with_heads(("segmentation", "warp-occlusion"), SEGMENTATION, temporal, OCCLUSION),
        ),
        "viper-warp-flow": (
            "viper-baseline with label warping, masked by the ground-truth flow",
            with_terms(base, f"{LABEL_WARP},mask=flow"),
        ),
        "viper-warp-backward": (
            "viper-baseline with label warping, masked by the network's backward flow",
            with_terms(base, f"{LABEL_WARP},mask=forward-backward"),
        ),
        "viper-warp-predicted": (
            "viper-baseline with label warping, masked by an occlusion head",
            with_heads(("warp-occlusion",), OCCLUSION, f"{LABEL_WARP},mask=predicted"),
        ),
        "viper-occlusion-head": (
            "train an occlusion head on VIPER; the flow stays the same",
            alone,
        ),
        "occlusion-head": (
            "train an occlusion head on synthetic scenes; the flow stays the same",
            _on_synthetic_scenes(alone),
        ),
    }


def _on_synthetic_scenes(config: RunConfig) -> RunConfig:
    """Train without files. Small drives have only thin covered regions, so `shapes` adds wide ones."""
    return changed(
        config,
        data={
            "train": "world:1,shapes:2",
            "validation": ("world",),
            "validation_pairs": 10,
            "world": {"size": (160, 320)},
            "crop": (160, 192),
            "augment": {"min_log2_scale": -0.3, "max_log2_scale": 1.0, "eraser_probability": 0.2},
        },
        model={"weights": "small"},
        optim={"weight_decay": 0.05},
        num_updates=8,
        validation_updates=12,
        log_every=25,
    )
