"""Configuration of a run's training and validation data."""

import math
from contextlib import suppress
from dataclasses import dataclass, field, fields, replace
from typing import Any, Literal, get_args

from semraft.config.per_dataset import by_name, is_by_name, parse_mixture
from semraft.config.ranges import require, require_range
from semraft.config.values import store_plain_values
from semraft.storage.pickles import accepts_old_pickles

IdTable = Literal[
    "label-ids",
    "train-ids",
    "viper-ids",
    "carla-0.9.13",
    "carla-0.9.14",
    "synthia",
    "synthia-seqs",
    "bdd100k",
    "bdd100k-panoptic",
    "common-ids",
    "camvid",
]
ID_TABLES: tuple[IdTable, ...] = get_args(IdTable)
"""Names of the public tables of label ids. `semraft.data.labels.taxonomy` holds their classes."""
FlowEncoding = Literal["kitti", "virtual-kitti", "dsec", "carla", "shift", "relative", "grid-sample"]
"""Names of the encodings of flow files. `semraft.data.files.flow_units` converts them to pixels."""

Split = Literal["train", "val", "test"]
"""The splits of a dataset. Only CamVid and `files` have a `test` split with ground truth."""

ScoredClasses = Literal["auto", "common"]
"""The classes on which a decoder is scored: those that it shares with the dataset, or the common classes."""

WITH_IDS = ("viper", "kitti", "kitti-2012", "camvid", "files")
"""The datasets whose label files hold ids that can follow one of several label tables."""
MADE = ("world", "shapes")
"""The synthetic datasets. They have no files, and render a scene when it is read."""


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, slots=True)
class AugmentConfig:
    """Random geometric and color augmentation of training pairs. The defaults follow the original study."""

    enabled: bool = True
    """Apply augmentation. If disabled, pairs are only cropped at random."""
    scale_probability: float = 0.8
    """Probability of resizing a pair."""
    min_log2_scale: float = -0.5
    """Minimum scale factor, as a power of two. It is raised for a pair in which the crop would not fit."""
    max_log2_scale: float = 0.2
    """Maximum scale factor, as a power of two."""
    stretch_probability: float = 0.8
    """Probability of scaling the width and the height by different factors."""
    max_log2_stretch: float = 0.2
    """Maximum stretch of either axis, as a power of two."""
    horizontal_flip_probability: float = 0.5
    """Probability of a horizontal flip."""
    vertical_flip_probability: float = 0.1
    """Probability of a vertical flip."""
    brightness: float = 0.4
    """Maximum relative change in brightness."""
    contrast: float = 0.4
    """Maximum relative change in contrast."""
    saturation: float = 0.4
    """Maximum relative change in saturation."""
    hue_turns: float = 0.5 / 3.141592653589793
    """Maximum hue shift, as a fraction of the color circle."""
    asymmetric_probability: float = 0.2
    """Probability of applying different color changes to the two frames."""
    eraser_probability: float = 0.5
    """Probability of filling one or two boxes in frame 2 with its mean color."""
    eraser_size_px: tuple[int, int] = (50, 100)
    """Minimum and maximum side of an erased box, in pixels."""
    still_motion_px: float = 0.0
    """Maximum motion of a simulated camera, in pixels, which gives each still image a second frame for the
    temporal loss. It needs --model.freeze flow."""
    compression_probability: float = 0.0
    """Probability of passing both frames through a video encoder, which prepares a network for compressed
    videos."""
    min_compression_crf: float = 24.0
    """Minimum constant rate factor of that encoder, from 1 (best quality) to 51 (worst)."""
    max_compression_crf: float = 36.0
    """Maximum constant rate factor of that encoder."""

    def __post_init__(self) -> None:
        store_plain_values(self)
        probabilities = [field.name for field in fields(self) if field.name.endswith("_probability")]
        require_range(self, "data.augment.", 0, 1, "hue_turns", *probabilities)
        require_range(self, "data.augment.", 0, math.inf, "brightness", "contrast", "saturation")
        require_range(self, "data.augment.", 0, math.inf, "still_motion_px")
        require_range(self, "data.augment.", 1, math.inf, "eraser_size_px")
        require_range(self, "data.augment.", -4, 4, "min_log2_scale", "max_log2_scale", "max_log2_stretch")
        require_range(self, "data.augment.", 1, 51, "min_compression_crf", "max_compression_crf")
        scales = self.min_log2_scale, self.max_log2_scale
        rate_factors = self.min_compression_crf, self.max_compression_crf
        for least, most in (scales, self.eraser_size_px, rate_factors):
            require(least <= most, "data.augment", f"from {least} to {most}", "the smaller number first")


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, slots=True)
class WorldConfig:
    """Settings of the dataset `world`, the procedural driving world."""

    size: tuple[int, int] = (128, 256)
    """Height and width of a frame in pixels."""
    seed: int = 0
    """Seed of the scenes. The run's seed does not change them."""
    scenes: int = 320
    """Number of training scenes. A run keeps those that it will read again in memory, up to 4 GB in all."""
    interval_s: float = 0.1
    """Time between the two frames in seconds. The motion is roughly proportional to it."""
    clear_interval_s: float | None = None
    """Time between the frames in scenes with clear weather, if it differs. With a shorter time, the other
    scenes (overcast, dusk, night and fog) form a darker and faster domain."""
    photographs: bool = False
    """Add photographic effects: low-contrast surfaces, shadows, reflections on wet roads and glass, noise,
    blur, and lighting and exposure that change between the frames."""

    def __post_init__(self) -> None:
        store_plain_values(self)
        require_range(self, "data.world.", 64, 16384, "size")
        clear = () if self.clear_interval_s is None else ("clear_interval_s",)
        require_range(self, "data.world.", 0, 1, "interval_s", *clear)
        require_range(self, "data.world.", 0, math.inf, "seed")
        require_range(self, "data.world.", 1, math.inf, "scenes")


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, slots=True)
class ShapesConfig:
    """Settings of the dataset `shapes`, layered scenes for pre-training."""

    size: tuple[int, int] = (256, 320)
    """Height and width of a frame in pixels. Keep it close to the crop size, since the rest is discarded."""
    seed: int = 0
    """Seed of the scenes. The run's seed does not change them."""
    scenes: int = 100_000
    """Number of training scenes."""
    motion_px: float = 15.0
    """Approximate mean flow magnitude in pixels. It varies widely between scenes, but no object moves by more
    than half the frame."""
    effects: bool = True
    """Add noise, fog, shadows, uneven lighting, and blur and exposure that change between the frames."""
    textures: str = ""
    """A folder of images (jpg, png, ppm) to use as textures. Default: procedural textures."""

    def __post_init__(self) -> None:
        store_plain_values(self)
        require_range(self, "data.shapes.", 64, 16384, "size")
        require_range(self, "data.shapes.", 0, math.inf, "seed", "motion_px")
        require_range(self, "data.shapes.", 1, math.inf, "scenes")


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, slots=True)
class DataConfig:
    """Training and validation data."""

    train: str = "world"
    """The training dataset, or several with sampling weights: `viper:0.7,virtual-kitti:0.3`."""
    root: str = ""
    """The data folder, or one folder per dataset: `viper=/data/viper,kitti=/data/kitti2015`."""
    split: str = ""
    """Hold out training pairs. A dataset in `validation` is then validated on them instead of its validation
    split. Give a fraction of the pairs (`0.2`), which is held out in whole scenes, or a file with one pair id
    or scene per line. The value applies to all training datasets, or per dataset:
    `kitti=0.2,viper=held-out.txt`."""
    label_table: str = ""
    """Label table of the label files: `label-ids` or `train-ids` (Cityscapes), `viper-ids`, `carla-0.9.13`,
    `carla-0.9.14`, `synthia`, `synthia-seqs`, `bdd100k`, `bdd100k-panoptic`, `camvid` or `common-ids`. Give
    one table for all datasets, or one per dataset (`kitti=train-ids`). By default each dataset uses its
    standard table, and a run stops if the files clearly hold the ids of another table."""
    train_pairs: int | None = None
    """Train on only this many pairs of each dataset, chosen by `draw_seed`, for example to test
    overfitting."""
    train_split: Literal["train", "all"] = "train"
    """The pairs of each dataset to train on: its training split, or `all` to add its validation split."""
    validate_on_train: bool = False
    """Also score up to `validation_pairs` training pairs of each dataset at every validation, as whole frames
    without augmentation. They are reported as the split NAME-train."""
    truth: Literal["all", "static"] = "all"
    """The ground-truth flow to train on. `static` hides it on moving objects, as in KITTI 2012."""
    truth_frac: float = 1.0
    """Fraction of each dataset's training pairs that keep their ground-truth flow, chosen by `draw_seed`. The
    other pairs provide only images and labels."""
    no_truth_in: tuple[str, ...] = ()
    """Conditions in the pair ids, such as `night`, `fog` or `rain`, whose training pairs provide only images
    and labels. This simulates a domain without ground-truth flow."""
    pictures_only: tuple[str, ...] = ()
    """Training datasets that provide only their images, with flow and labels ignored. Loss terms with
    `where=unsupervised` learn from them."""
    validation: tuple[str, ...] = ("world",)
    """The validation datasets. A dataset without a root is skipped with a warning."""
    validation_pairs: int = 200
    """Size of the validation subset of each dataset. KITTI is always used in full."""
    draw_seed: int = 0
    """Seed that selects the validation subset, independently of the run's seed."""
    crop: tuple[int, int] = (288, 960)
    """Height and width of a training crop in pixels."""
    damaged: Literal["refuse", "skip"] = "refuse"
    """What to do with a corrupt training pair: `refuse` stops the run, `skip` drops the pair and records it
    in skipped.jsonl."""
    missing: Literal["skip", "refuse"] = "skip"
    """What to do when a pair has a missing file, such as its second frame: `skip` drops the pair, `refuse`
    stops the run."""
    small_frames: Literal["refuse", "enlarge"] = "refuse"
    """What to do with a frame that is smaller than the crop: `refuse` treats the pair as corrupt, `enlarge`
    upscales it."""
    workers: int | Literal["auto"] = "auto"
    """Number of data loader workers. 0 loads in the training process, and `auto` chooses by the device and
    the available cores. The number is recorded in environment.json and does not affect the samples."""
    augment: AugmentConfig = field(default_factory=AugmentConfig)
    """Augmentation of the training pairs."""
    augment_by_dataset: tuple[str, ...] = ()
    """Options of the augmentation that differ for one dataset of a mixture, for example
    `kitti:max-log2-scale=0.5,vertical-flip-probability=0`."""
    world: WorldConfig = field(default_factory=WorldConfig)
    """Settings of the dataset `world`."""
    shapes: ShapesConfig = field(default_factory=ShapesConfig)
    """Settings of the dataset `shapes`."""
    classes: Literal["auto", "common", "native"] = "auto"
    """The classes that a decoder learns: the twelve `common` classes, or the `native` ones of the training
    data, such as the 19 of Cityscapes or the names in classes.csv. `auto` is native if a class has no common
    class, or if the initial decoder already has the native classes."""

    @property
    def training_sets(self) -> list[str]:
        """The names of the training datasets."""
        return [name for name, _ in parse_mixture(self.train)]

    def split_of(self, name: str) -> str | None:
        """Return the value of `split` for a dataset, or None if it validates on its validation split."""
        names = [*self.training_sets, name] if is_by_name(self.split) else self.training_sets
        return by_name(self.split, names, "data.split").get(name)

    def augment_of(self, name: str) -> AugmentConfig:
        """Return the augmentation of a training dataset."""
        augment = self.augment
        for entry in self.augment_by_dataset:
            dataset, changes = parse_augment_entry(entry)
            if dataset == name:
                augment = replace(augment, **changes)
        return augment

    def table_of(self, name: str) -> IdTable | None:
        """Return the label table selected for a dataset, or None if it uses its standard table."""
        chosen = by_name(self.label_table, [name], "data.label-table").get(name)
        return next((table for table in ID_TABLES if table == chosen), None)

    def __post_init__(self) -> None:
        store_plain_values(self)
        fits = all(side % 8 == 0 and side >= 64 for side in self.crop)
        require(fits, "data.crop", self.crop, "two multiples of 8, each at least 64")
        require_range(self, "data.", 0, 1, "truth_frac")
        require_range(self, "data.", 0, math.inf, "draw_seed")
        is_valid = self.workers == "auto" or self.workers >= 0
        require(is_valid, "data.workers", self.workers, "auto, or 0 or more")
        pairs = ("validation_pairs",) if self.train_pairs is None else ("validation_pairs", "train_pairs")
        require_range(self, "data.", 1, math.inf, *pairs)
        for table in by_name(self.label_table, None, "data.label-table").values():
            require(table in ID_TABLES, "data.label-table", table, " or ".join(ID_TABLES))
        for entry in self.augment_by_dataset:
            self.augment_of(parse_augment_entry(entry)[0])  # This checks the ranges of the values.


def uses_compression(config: DataConfig) -> bool:
    """Return whether any training pair passes through a video encoder."""
    return any(config.augment_of(name).compression_probability for name in config.training_sets)


def parse_augment_entry(text: str) -> tuple[str, dict[str, Any]]:
    """Parse `DATASET:OPTION=NUMBER,...` into the dataset's name and the fields of `AugmentConfig` to change.

    Raises:
        ValueError: An option is unknown, or its value is not a number.
    """
    known = [field.name for field in fields(AugmentConfig) if field.type is float]
    expected = f"DATASET:OPTION=NUMBER,... with the options {', '.join(known).replace('_', '-')}"
    dataset, _, options = text.partition(":")
    changes = {}
    for part in options.split(","):
        name, _, value = part.partition("=")
        name = name.strip().replace("-", "_")
        with suppress(ValueError):
            changes[name] = float(value)
        require(name in known and name in changes, "data.augment-by-dataset", text, expected)
    return dataset.strip(), changes
