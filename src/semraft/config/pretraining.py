"""The stages for pre-training RAFT small on synthetic scenes, from small and slow to large and fast.

Each stage is a recipe that starts from the previous stage's weights. As in RAFT's training, the frames grow
from stage to stage. The motion and the number of iterations grow too, because a network trained with few
iterations diverges when it runs many. The first stage warms up slowly: with twice the learning rate after 100
steps, the context features became permanently inactive.

`make weights` runs the stages in order. The `cpu` chain takes some hours on one core. The `gpu`
chain runs as several jobs of a few minutes each, on a GPU with 16 CPU cores that render the scenes.

The included weights were made with these steps:

    semraft train pretrain-1 --out runs/1
    semraft train pretrain-2 --weights runs/1 --optim.steps 2020 --out runs/2
    semraft train pretrain-3 --weights runs/2 --optim.steps 480 --out runs/3
    semraft train pretrain-3 --weights runs/3 --out runs/4 --seed 101 \\
        --data.train shapes:0.5,world:0.5 --data.world.size 320 640 \\
        --optim.steps 4000 --optim.learning-rate 3e-4 --optim.ema 0.99
    semraft train pretrain-3 --weights runs/4 --out runs/5 --seed 102 \\
        --data.train shapes:0.5,world:0.5 --data.world.size 288 576 --data.world.seed 1 \\
        --data.world.interval-s 0.15 --data.world.photographs \\
        --optim.steps 6000 --optim.learning-rate 3e-4 --optim.ema 0.99 --validate-every 1700
    semraft convert runs/5/checkpoints/step-001700.pt a.pt \\
        --mix-with runs/5/checkpoints/step-003400.pt --mix-frac 0.5
    semraft convert runs/5/checkpoints/step-005100.pt b.pt \\
        --mix-with runs/5/checkpoints/step-006000.pt --mix-frac 0.5
    semraft convert a.pt small.safetensors --mix-with b.pt --mix-frac 0.5

These commands do not reproduce the included weights exactly. Those were trained on scenes that were rendered
slightly differently, and with other learning-rate schedules in the first three stages. The file that the
commands write also lacks the stored settings for prediction.
"""

from typing import Any

from semraft.config import AugmentConfig, DataConfig, ModelConfig, OptimConfig, RunConfig, changed, with_terms

_STAGE = RunConfig(
    data=DataConfig(
        train="shapes",
        validation=("shapes",),
        validation_pairs=32,
        augment=AugmentConfig(  # The scenes already have random geometry.
            scale_probability=0.0, stretch_probability=0.0, eraser_probability=0.3, eraser_size_px=(10, 40)
        ),
    ),
    model=ModelConfig(arch="small", recompute="nothing"),
    optim=OptimConfig(weight_decay=1e-4, ema=0.999),
    validation_updates=24,
    validate_every=1000,
    checkpoint_every=200,
)


def _stage(
    size: tuple[int, int], motion_px: float, refinements: int, *, matching: float, **optim: Any
) -> RunConfig:
    """Configure a stage on `shapes` with this frame size and mean motion, excluding occluded pixels."""
    return changed(
        with_terms(_STAGE, f"matching:{matching}"),
        data={"crop": size, "shapes": {"size": size, "motion_px": motion_px}},
        loss={"occluded": "leave-out"},
        optim=optim,
        num_updates=refinements,
    )


def _with_world(config: RunConfig) -> RunConfig:
    """Take 30 % of the samples from larger frames of the driving world, and include occluded pixels."""
    height, width = config.data.crop
    world = {"size": (height * 5 // 4 // 8 * 8, width * 3 // 2 // 8 * 8), "scenes": 5000}
    data = {"train": "shapes:0.7,world:0.3", "validation": ("shapes", "world"), "world": world}
    return changed(config, data=data, loss={"occluded": "keep"})


CHAINS: dict[str, dict[str, RunConfig]] = {
    "cpu": {
        "pretrain-1": _stage(
            (96, 160), 5.0, 4, matching=0.5, batch=8, steps=2000, learning_rate=4e-4, warm_up_frac=0.15
        ),
        "pretrain-2": _stage((160, 224), 10.0, 8, matching=0.3, batch=4, steps=6000, learning_rate=4e-4),
        "pretrain-3": _with_world(
            _stage((224, 320), 18.0, 12, matching=0.1, batch=2, steps=20_000, learning_rate=2.5e-4)
        ),
    },
    "gpu": {
        "pretrain-gpu-1": _stage(
            (128, 192), 7.0, 6, matching=0.5, batch=32, steps=3000, learning_rate=6e-4, warm_up_frac=0.2
        ),
        "pretrain-gpu-2": _stage(
            (256, 320), 16.0, 12, matching=0.2, batch=32, steps=8000, learning_rate=6e-4
        ),
        "pretrain-gpu-3": _with_world(
            _stage((288, 448), 24.0, 12, matching=0.1, batch=24, steps=10_000, learning_rate=3e-4)
        ),
    },
}
"""The stages of each chain, in order."""


def about(config: RunConfig) -> str:
    """Return a one-line description of a stage."""
    data, (height, width) = config.data, config.data.crop
    mixed = " and driving scenes" if "world" in data.train else ""
    return (
        f"RAFT small on shapes{mixed} at {height}x{width}, about {data.shapes.motion_px:g} px of motion, "
        f"{config.num_updates} iterations"
    )
