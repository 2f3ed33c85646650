"""The options of each dataset of a run in one record, and the stated options that no record uses."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from semraft.config.data import MADE, WITH_IDS, DataConfig, parse_augment_entry
from semraft.config.per_dataset import SAME_FOLDER, by_name, is_by_name, own_roots, parse_mixture, parse_roots
from semraft.config.recipes import RECIPES
from semraft.config.run import RunConfig
from semraft.storage.paths import user_path
from semraft.system.notices import option, warn

ALL = ""
"""The dataset of an entry that applies to all datasets."""
Entry = tuple[str, str]
"""A field of `DataConfig`, and the dataset for which it has a value."""


@dataclass(frozen=True, kw_only=True, slots=True)
class DatasetOptions:
    """The role of a dataset in a run, and the options with which it is opened."""

    name: str
    weight: float
    """The sampling weight, or 0 if the run does not train on the dataset."""
    is_validated: bool
    root: Path | None
    common_root: Path | None
    """The folder that is given for all datasets, if there is one."""
    has_root: bool
    """Whether `root` was given for this dataset, and not only for another one."""
    split: str | None

    def used_entries(self) -> set[Entry]:
        """Return the entries that have an effect on the dataset if they are stated."""
        name = self.name
        used = {("split", name)}
        if self.weight:
            used |= {("split", ALL), ("augment_by_dataset", name)}
        if name in MADE:
            used.add((name, ALL))
        else:
            used |= {("root", ALL), ("root", name), ("root", SAME_FOLDER.get(name, name))}
        if name in WITH_IDS or name.startswith("files-"):
            used |= {("label_table", ALL), ("label_table", name)}
        return used


def resolve_datasets(data: DataConfig) -> dict[str, DatasetOptions]:
    """Return the record of each dataset that a run uses, starting with the training sets in their order."""
    weights = dict(parse_mixture(data.train))
    names = list(dict.fromkeys([*weights, *data.validation]))
    roots = parse_roots(data.root, names)
    dedicated_roots = own_roots(data.root, names)
    common = user_path(data.root) if data.root and not is_by_name(data.root) else None
    return {
        name: DatasetOptions(
            name=name,
            weight=weights.get(name, 0.0),
            is_validated=name in data.validation,
            root=roots[name],
            common_root=common,
            has_root=name in dedicated_roots or (common is not None and name in (*weights, common.name)),
            split=data.split_of(name),
        )
        for name in names
    }


def warn_of_unused_options(configs: Iterable[RunConfig]) -> None:
    """Warn of the options for datasets that have no effect on a run, or on any run of a study.

    What a run inherits from its recipe is not reported, because the user has not stated it.
    """
    stated: set[Entry] = set()
    datasets: list[DatasetOptions] = []
    for config in configs:
        recipe = RECIPES.get(config.recipe)
        stated.update(_stated_entries(config.data, recipe.config.data if recipe else DataConfig()))
        datasets += resolve_datasets(config.data).values()
    trained = ", ".join(dict.fromkeys(dataset.name for dataset in datasets if dataset.weight))
    validated = list(dict.fromkeys(dataset.name for dataset in datasets if dataset.is_validated))
    roles = f"a run that trains on {trained} and validates on {', '.join(validated) or 'nothing'}"
    for field, name in sorted(stated.difference(*(dataset.used_entries() for dataset in datasets))):
        entry = f": the entry for {name}" if name else ".*" if field in MADE else ""
        warn(f"{option(f'data.{field}')}{entry} has no effect on {roles}")
    for name in sorted({dataset.name for dataset in datasets if dataset.split}.difference(validated)):
        warn(
            f"{option('data.split')} holds out pairs of {name}, which are never scored in {roles}: add "
            f"{name} to {option('data.validation')}"
        )


def _stated_entries(data: DataConfig, inherited: DataConfig) -> Iterator[Entry]:
    for field in ("root", "split", "label_table"):
        if (text := getattr(data, field)) not in ("", getattr(inherited, field)):
            for name in by_name(text, None, f"data.{field}") if is_by_name(text) else [ALL]:
                yield field, name
    for text in set(data.augment_by_dataset) - set(inherited.augment_by_dataset):
        yield "augment_by_dataset", parse_augment_entry(text)[0]
    for field in MADE:
        if getattr(data, field) != getattr(inherited, field):
            yield field, ALL
