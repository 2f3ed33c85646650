"""The procedural world as a dataset, with the same interface as the datasets on disk.

Every pair is an independent scene: a street that is generated for these two frames only.
"""

from functools import partial

from semraft.config import WorldConfig
from semraft.data.synthetic.world.driving_scene import scene, scene_name
from semraft.data.synthetic.world.textures import Split
from semraft.sample import OPTIONAL_FIELDS, FlowDataset, FlowSample, Pair

VALIDATION_SCENES = 1000
"""Number of held-out scenes, enough for several disjoint validation subsets."""


def index(world: WorldConfig, split: Split) -> FlowDataset:
    """The procedural driving world: synthetic scenes with exact ground truth, rendered on demand.

    The training split has `world.scenes` scenes and the validation split has `VALIDATION_SCENES`. A scene is
    rendered each time it is read, always with the same result.
    """
    count = world.scenes if split == "train" else VALIDATION_SCENES
    names = [scene_name(world.seed, number, split) for number in range(count)]
    return FlowDataset(
        name="world",
        split=split,
        pairs=tuple(Pair(id=name, scene=f"world/{name}", files={}) for name in names),
        read=partial(_read, world, split),
        provides=frozenset(OPTIONAL_FIELDS),
    )


def _read(world: WorldConfig, split: Split, pair: Pair) -> FlowSample:
    number = int(pair.id.rsplit("-", 1)[1])
    interval_s = world.interval_s
    if world.clear_interval_s is not None and pair.id.startswith(f"{split}/clear-"):
        interval_s = world.clear_interval_s
    return scene(world.seed, number, world.size, split, interval_s=interval_s, photographs=world.photographs)


def render(world: WorldConfig, pair: Pair) -> FlowSample:
    """Render a pair of either split."""
    return _read(world, "train" if pair.id.startswith("train/") else "val", pair)
