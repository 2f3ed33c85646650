"""Open a dataset from Python."""

from typing import Any

from semraft import data
from semraft.config import ShapesConfig, WorldConfig
from semraft.config.data import IdTable
from semraft.data.checks.requirements import refuse_doubtful_table
from semraft.data.checks.zeros import refuse_unknown_zeros
from semraft.data.torch_data import Transform, with_transform
from semraft.plugins.loading import Plugins
from semraft.plugins.registry import use_plugins
from semraft.sample import FlowDataset
from semraft.storage.paths import PathName
from semraft.system.notices import warn


def open_dataset(
    name: str,
    root: PathName | None = None,
    split: str = "train",
    *,
    transform: Transform | None = None,
    size: tuple[int, int] | None = None,
    label_table: IdTable | None = None,
    plugins: Plugins = (),
) -> FlowDataset:
    """Open a split of a dataset. The result has a length, yields `FlowSample`s, and works in a DataLoader.

    Pairs with a missing or empty file are left out with a warning, and are listed in `problems`. Datasets
    can be concatenated with `+`.

    Args:
        name: A name that `semraft datasets` lists.
        root: The folder of the dataset. The synthetic datasets `world` and `shapes` need none.
        split: "train" or "val". `camvid` and `files` also have "test". KITTI, Sintel, HD1K and Spring publish
            ground truth for only one split, so both names give the same pairs. Hold some out with a `Subset`.
        transform: A function that is applied to every sample, such as `Augment`.
        size: Height and width of the images of `world` or `shapes`.
        label_table: The table of the ids in the label files, if it is not the dataset's usual one.
        plugins: Files or modules that define further datasets.

    Raises:
        ValueError: The name or split is unknown, or `root` holds no usable pair.

    Examples:
        >>> dataset = semraft.open_dataset("world", split="val", size=(64, 96))
        >>> batch = next(iter(torch.utils.data.DataLoader(dataset, batch_size=2)))
        >>> batch.image1.shape, batch.labels1.shape
        (torch.Size([2, 3, 64, 96]), torch.Size([2, 64, 96]))
    """
    if size is not None and name not in data.MADE:
        raise ValueError(f"size applies only to {' and '.join(data.MADE)}: use transform=Augment(crop)")
    sized: dict[str, Any] = {} if size is None else {"size": tuple(size)}
    with use_plugins(plugins):
        dataset = data.open_dataset(
            name, root, split, WorldConfig(**sized), ShapesConfig(**sized), label_table
        )
    if label_table is None:
        refuse_doubtful_table(dataset)
    refuse_unknown_zeros(dataset)
    if dataset.problems:
        first = dataset.problems[0]
        warn(
            f"{name} {split}: {len(dataset.problems)} files cannot be used and their pairs are left out, for "
            f"example {first.path} ({first.kind})"
        )
    return dataset if transform is None else with_transform(dataset, transform)
