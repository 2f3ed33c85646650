"""The definition of a study. `folder` stores it, and `runner` runs it."""

import dataclasses
import fnmatch
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import combinations
from pathlib import Path
from typing import Any

from semraft.config import RunConfig, changed, with_seed
from semraft.config.changes import SEED_PLACEHOLDER
from semraft.config.resumable import NAMES, PLACES, differing_fields, settings_of
from semraft.plugins.loading import as_sources, import_plugin
from semraft.plugins.registry import has_parts
from semraft.results.analysis.study_file import DEFAULT_METRIC, STUDY_NAME, VARIANT
from semraft.runs.study_layout import START
from semraft.storage.paths import user_path
from semraft.storage.pickles import accepts_old_pickles
from semraft.storage.versions import FORMAT_VERSIONS
from semraft.system.notices import option

_OF_NETWORK = ("num_updates.", "validation_updates.", "loss.flow.", "loss.gamma.", "loss.terms.")
"""The fields that follow from the architecture, so that variants with different ones may differ in them."""


class OptionalReferences(dict[str, str]):
    """A value of `Study.against` whose entries apply only if the study has both of their variants.

    A built-in study can thus gain a comparison without breaking a user's copy that has fewer variants. A
    variant is also compared with the base for as long as `--only` has left out its reference.
    """


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, slots=True)
class Study:
    """A comparison of variants, each trained with several seeds.

    The fields that all variants share are the protocol. Each training sample depends only on the seed and the
    sample number, so variants with the same seed see the same batches in the same order. The validation pairs
    are selected by `data.draw_seed` and are the same in every run.
    """

    name: str
    """The name of the study. Its default folder is studies/NAME."""
    about: str
    """A one-line description."""
    variants: Mapping[str, RunConfig]
    """The configuration of each variant, by a name such as "V1 (w=0.5)". The study sets `seed` and
    `output`."""
    base: str
    """The variant that the others are compared with."""
    seeds: tuple[int, ...]
    """The seeds. Every variant is trained once with each seed."""
    may_differ: tuple[str, ...] = ("loss", "model")
    """The fields or groups of fields in which variants may differ, such as `loss` or `data.train`."""
    against: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """The reference of each variant that is not compared with `base`."""
    start: Study | None = None
    """A study with one variant that is run first. Each run then starts from that study's last checkpoint with
    the same seed, which removes the random differences of early training from the comparison. This applies to
    the variants with `model.weights="start"`. If the start has a single seed, all of them start from it."""
    question: str = ""
    """The question that the report opens with. Default: `about` if it is a question, otherwise whether the
    variants are better than the base."""
    metric: str = DEFAULT_METRIC
    """The metric that decides the verdict, for example `epe_moving` or `fl`. Choose it before the runs."""
    experiment: bool = False
    """Whether `semraft study list` shows it under "Experiments". Other studies are grouped by their data."""
    plugins: Sequence[str | Path] = ()
    """Files or modules that every run imports (`--plugin`). A relative path starts at the study's file. Parts
    that the study's file itself defines need no entry."""
    optional: tuple[str, ...] = ()
    """The variants that are run only if `--only` selects them."""
    note: str = ""
    """A remark that is shown below the answer, such as a limit of the study."""
    next_command: str = ""
    """A command that `semraft study run` suggests after the result."""
    _ignored: tuple[str, ...] = dataclasses.field(default=(), compare=False, repr=False)
    """The variants that a command neither selects nor continues. They are stored, but not checked."""
    _requested: Mapping[str, tuple[int, ...]] = dataclasses.field(
        default_factory=dict, compare=False, repr=False
    )
    """The seeds that a command trains, for each variant that it selects."""
    _sources: Mapping[str, str] = dataclasses.field(default_factory=dict, compare=False, repr=False)
    """The name of the built-in study or of the file that has defined each variant."""
    _required_references: tuple[str, ...] = dataclasses.field(default=(), compare=False, repr=False)
    """The variants whose reference is not optional, although `against` is `OptionalReferences`."""
    controls: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """The control of each variant whose control the report cannot find by its settings. A control changes the
    training as its variant does, but uses no labels."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "plugins", tuple(as_sources(self.plugins)))
        if not re.fullmatch(STUDY_NAME, self.name):
            raise ValueError(f"invalid study name {self.name!r}: use only letters, digits and - _ . +")
        for name in self.variants:
            if not re.fullmatch(VARIANT, name):
                raise ValueError(
                    f"invalid variant name {name!r}: use words with single spaces between them, and do not "
                    "begin with 'initial weights'"
                )
        if self.metric != DEFAULT_METRIC:
            from semraft.results.analysis.metric_names import require_deciding_metric  # It imports NumPy.

            require_deciding_metric(self.metric, f"study {self.name}")
        if self.base not in self.variants:
            raise ValueError(f"study {self.name}: base {self.base!r} is not among {', '.join(self.variants)}")
        if isinstance(self.against, OptionalReferences):
            present = (pair for pair in self.against.items() if set(pair) <= self.variants.keys())
            object.__setattr__(self, "against", OptionalReferences(present))
        for field, pairs in (("against", self.against), ("controls", self.controls)):
            if unknown := [name for pair in pairs.items() for name in pair if name not in self.variants]:
                raise ValueError(f"study {self.name}: `{field}` names {unknown[0]!r}, which is not a variant")
        if wrong := [name for name, control in self.controls.items() if name == control]:
            raise ValueError(
                f"study {self.name}: {wrong[0]!r} cannot be its own control: name another variant"
            )
        if wrong := [name for name in self.optional if name not in self.variants or name == self.base]:
            raise ValueError(f"study {self.name}: `optional` names {wrong[0]!r}: it is unknown or the base")
        if self.start:
            has_seeds = len(self.start.seeds) == 1 or set(self.seeds) <= set(self.start.seeds)
            if len(self.start.variants) > 1 or not has_seeds:
                raise ValueError(
                    f"study {self.name}: its start study must have one variant, and one seed or all seeds"
                )
        if bool(self.continuing) != bool(self.start):
            raise ValueError(
                f"study {self.name}: some model.weights must be {START!r} if and only if `start` is set"
            )
        if not self.seeds or len(set(self.seeds)) != len(self.seeds):
            raise ValueError(f"study {self.name}: expected one or more distinct seeds, got {self.seeds}")
        if min(self.seeds) < 0:
            raise ValueError(f"study {self.name}: expected seeds of 0 or more, got {min(self.seeds)}")
        tables = {variant: settings_of(config) for variant, config in self.used_variants.items()}
        groups = tuple(f"{group}." for group in self.may_differ)
        if all(c.model.has_plugin_weights or not c.model.weights for c in self.variants.values()):
            groups += ("model.weights.",)  # They follow from the architecture.
        for first, second in combinations(tables, 2):
            fields = differing_fields(tables[first], tables[second])
            if not fields:
                raise ValueError(f"study {self.name}: {first} and {second} are the same configuration")
            archs = {self.variants[name].model.arch for name in (first, second)}
            has_other_network = len(archs) > 1 or (archs == {"auto"} and "model.weights" in fields)
            allowed = groups + _OF_NETWORK * has_other_network
            if foreign := [field for field in fields if not f"{field}.".startswith(allowed)]:
                raise ValueError(
                    f"study {self.name}: {first} and {second} also differ in {', '.join(foreign)}: use the "
                    f"same value in both, or add the field to `may_differ`"
                )

    @property
    def used_variants(self) -> dict[str, RunConfig]:
        """The variants that a command selects or continues. By default these are all."""
        return {name: config for name, config in self.variants.items() if name not in self._ignored}

    @property
    def continuing(self) -> list[str]:
        """The variants that continue from the checkpoint of `start`."""
        return [name for name, config in self.variants.items() if config.model.weights == START]

    @property
    def seed_weights(self) -> dict[str, str]:
        """The weights of each variant that names another file for each seed."""
        names = {variant: config.model.weights for variant, config in self.variants.items()}
        return {variant: name for variant, name in names.items() if SEED_PLACEHOLDER in name}

    @property
    def with_starts(self) -> list[Study]:
        """The study itself, followed by its start and by the start of that."""
        return [self, *(self.start.with_starts if self.start else [])]

    def requested_seeds(self, variant: str) -> tuple[int, ...]:
        """Return the seeds with which a command trains a selected variant. By default these are all."""
        return self._requested.get(variant, self.seeds)

    def job_config(self, variant: str, seed: int) -> RunConfig:
        """Return the configuration of the run with this variant and seed."""
        return replace(with_seed(self.variants[variant], seed), output="")

    def weights_of(self, variant: str, seed: int) -> str:
        """Return the name of the initial weights of the run with this variant and seed."""
        return self.job_config(variant, seed).model.weights

    def arch_of(self, variant: str) -> str:
        """Return the architecture of a variant, which it may take from the start."""
        model = self.variants[variant].model
        is_inherited = model.arch == "auto" and model.weights == START
        return self.start.arch_of(self.start.base) if self.start and is_inherited else model.arch

    def to_json(self) -> dict[str, Any]:
        """Return the contents of study.json: the shared protocol and the fields in which variants differ."""
        tables = {variant: settings_of(config) for variant, config in self.variants.items()}
        left_out = (*NAMES, *PLACES, *(["model.weights"] if self.start or self.seed_weights else []))
        of_base = {name: value for name, value in tables[self.base].items() if name not in left_out}
        protocol = {
            name: value for name, value in of_base.items() if all(t[name] == value for t in tables.values())
        }
        return {
            "format": FORMAT_VERSIONS["study"],
            "name": self.name,
            "about": self.about,
            "question": self.question,
            **({"note": self.note} if self.note else {}),
            "metric": self.metric,
            "base": self.base,
            "against": dict(self.against),
            **({"controls": dict(self.controls)} if self.controls else {}),
            **({"optional_references": True} if isinstance(self.against, OptionalReferences) else {}),
            **({"required_references": list(self._required_references)} if self._required_references else {}),
            **({"sources": {n: s for n, s in self._sources.items() if n in tables}} if self._sources else {}),
            **({"start": self.start.to_json()} if self.start else {}),
            **({"seed_weights": self.seed_weights} if self.seed_weights else {}),
            "protocol": protocol,
            "variants": list(self.variants),
            "seeds": list(self.seeds),
            "differences": {
                variant: {name: table[name] for name in of_base if name not in protocol}
                for variant, table in tables.items()
            },
        }


def override(study: Study, change: Callable[[RunConfig], RunConfig]) -> Study:
    """Return a copy of a study with `change` applied to every variant, including the variant of its start."""
    variants = {variant: change(config) for variant, config in study.variants.items()}
    return with_variants(study, variants, study.start and override(study.start, change), study._ignored)


def with_variants(
    study: Study, variants: Mapping[str, RunConfig], start: Study | None, ignored: Collection[str]
) -> Study:
    """Return a copy of a study with other settings of its variants."""
    variants = dict(variants)
    for name in study.continuing:  # Other initial weights reach these variants through the start.
        variants[name] = changed(variants[name], model={"weights": START})
    for variant, config in study.variants.items():
        for field in NAMES:
            if getattr(config, field) != getattr(variants[variant], field):
                raise ValueError(f"{option(field)} is set by the study for each run: remove the option")
    return replace(study, variants=variants, start=start, _ignored=tuple(sorted(ignored)))


def without_variants(study: Study, names: Collection[str]) -> Study:
    """Return a copy of a study that lacks some of its ignored variants, and their comparisons."""

    def remaining(pairs: Mapping[str, str]) -> dict[str, str]:
        return {name: other for name, other in pairs.items() if name not in names and other not in names}

    return replace(
        study,
        variants={name: config for name, config in study.variants.items() if name not in names},
        start=study.start if set(study.continuing).difference(names) else None,
        against=study.against if isinstance(study.against, OptionalReferences) else remaining(study.against),
        controls=remaining(study.controls),
    )


def select_variants(study: Study, patterns: Sequence[str]) -> set[str]:
    """Return the variants that match a pattern, or without patterns all that are not optional."""
    if not patterns:
        return set(study.variants) - set(study.optional)
    if (whole := ",".join(patterns)) in study.variants:  # A name may have commas.
        return {whole}
    selected = set()
    for pattern in patterns:
        if not (
            matches := [pattern] if pattern in study.variants else fnmatch.filter(study.variants, pattern)
        ):
            raise ValueError(f"{option('only', pattern)}: the variants are {', '.join(study.variants)}")
        selected.update(matches)
    return selected


def with_seeds(study: Study, seeds: Sequence[int]) -> Study:
    """Return a study with other seeds. A start with a run for each seed gets the same ones."""
    start = study.start
    if start and len(start.seeds) > 1:
        start = with_seeds(start, seeds)
    return replace(study, seeds=tuple(seeds), start=start)


def load_study(path: Path) -> Study:
    """Run a Python file and return the Study that it assigns to `study`.

    Raises:
        ValueError: If the file does not exist, raises an error, or does not define a study.
    """
    path = user_path(path)
    if not path.is_file():
        raise ValueError(f"unknown study or file {str(path)!r}: `semraft study list` shows the names")
    imported = import_plugin(path, "running the study file")
    study = getattr(imported.module, "study", None)
    if not isinstance(study, Study):
        raise ValueError(f"{path} defines no `study = Study(...)` (from semraft.studies import Study)")
    return _with_plugins_of_file(study, path.parent, [imported.name] if has_parts(imported) else [])


def _with_plugins_of_file(study: Study, folder: Path, file_plugins: list[str]) -> Study:
    """Add the study file (`file_plugins`) as a plugin, and resolve other plugins relative to its folder."""
    other_plugins = [folder / name if (folder / name).is_file() else name for name in study.plugins]
    start = study.start and _with_plugins_of_file(study.start, folder, file_plugins)
    return replace(study, plugins=(*file_plugins, *other_plugins), start=start)
