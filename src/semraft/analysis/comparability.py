"""Comparable runs: one protocol, seeds that really differ, variants that share their data.

The study this project started from had three seeds that were one. A run's environment.json has fingerprints
of its weights, sample order and first batches; runs without them are compared all the same, and named.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from semraft.analysis.runs import Run
from semraft.analysis.variants import SAME_VARIANT_FIELDS, comparable

FINGERPRINTS = {
    "initial_weights": "initial weights",
    "sample_order": "sample order",
    "first_batches": "first batches",
}
"""Name of a fingerprint in environment.json -> its name in the report."""


class DuplicateSeed(NamedTuple):
    """A run that is no replicate: it shares the fingerprints `same` with the run of an earlier seed, `of`."""

    variant: str
    seed: int
    of: int
    same: tuple[str, ...]


class UnpairedRun(NamedTuple):
    """A run that is not paired with the run of its seed: the fingerprints `differs` should be the same."""

    variant: str
    seed: int
    differs: tuple[str, ...]


def find_duplicate_seeds(groups: Mapping[str, Sequence[Run]]) -> Iterator[DuplicateSeed]:
    """Seeds of a variant that repeat an earlier seed, in whole or in part.

    Weights that come from a file are the same for every seed, and no sign of a duplicate.
    """
    for variant, runs in groups.items():
        counted: list[Run] = []
        for run in runs:
            shared = ((earlier.seed, tuple(_shared_between_seeds(run, earlier))) for earlier in counted)
            if again := next(((of, same) for of, same in shared if same), None):
                yield DuplicateSeed(variant, run.seed, *again)
            else:
                counted.append(run)


def find_unpaired_runs(
    groups: Mapping[str, Sequence[Run]], references: Mapping[str, str]
) -> Iterator[UnpairedRun]:
    """Runs whose partner saw other batches or began elsewhere though their settings agree.

    The partner is the run of the same seed of the variant that `references` names.
    """
    for variant, reference in references.items():
        partners = {run.seed: run for run in groups.get(reference, ())}
        for run in groups[variant]:
            if run.seed in partners and (differs := tuple(_unshared(run, partners[run.seed]))):
                yield UnpairedRun(variant, run.seed, differs)


def without_fingerprints(runs: Sequence[Run]) -> list[str]:
    """The names of runs that did not record what they started from."""
    return [run.name for run in runs if not FINGERPRINTS.keys() <= run.fingerprints.keys()]


def refuse_extended(run: Run) -> None:
    """Refuses a run of a study that was trained for more steps than its study has.

    Raises:
        ValueError: It was.
    """
    if extensions := run.environment.get("extensions"):
        raise ValueError(
            f"{run.path} was extended from {extensions[0]['after_step']} to {run.steps} steps and is no "
            f"longer a run of its study: `semraft report RUN ...` compares runs that were extended alike"
        )


def require_one_protocol(runs: Sequence[Run], protocol: Mapping[str, Any]) -> None:
    """Refuses runs that differ in a field or in data that all should share.

    `protocol` has configuration fields ("optim.steps") and the values that every run must have.

    Raises:
        ValueError: A field differs, or the data trained or validated on, or the step of the last validation.
    """
    for run in runs:
        refuse_extended(run)
        for field, expected in protocol.items():
            # A run records the value that `auto` was resolved to.
            if field in run.config and expected != "auto" and run.config[field] != expected:
                raise ValueError(
                    f"{run.path} is of another protocol: {field} is {run.config[field]}, expected {expected}"
                )
    for split in dict.fromkeys(split for run in runs for split in run.splits):
        if not comparable(runs, split):
            raise ValueError(
                f"the runs differ in pairs, data or step of their last validation on {split}: not comparable"
            )
    for name, found in training_data(runs).items():
        if len(found) > 1:
            raise ValueError(
                f"the training data called {name} is not the same in {' and '.join(found.values())}"
            )


def training_data(runs: Sequence[Run]) -> dict[str, dict[str, str]]:
    """Name of a data set -> its fingerprints, each with the first run that was trained on it."""
    found: dict[str, dict[str, str]] = {}
    for run in runs:
        for entry in run.environment.get("data", {}).get("train", []):
            runs_by_fingerprint = found.setdefault(training_set_name(run, str(entry.get("name"))), {})
            runs_by_fingerprint.setdefault(str(entry.get("fingerprint")), run.name)
    return found


def training_set_name(run: Run, name: str) -> str:
    """The name of a run's training set, with its number of pairs where the run limits it on purpose."""
    pairs = run.config.get("data.train_pairs")
    return f"{name} ({pairs} pairs)" if pairs else name


def _shared_between_seeds(run: Run, earlier: Run) -> Iterator[str]:
    if run.seed == earlier.seed:
        yield "seed"
    for name, meaning in FINGERPRINTS.items():
        # A plugin's function may load pretrained weights, which are the same for every seed.
        parts = [part for plugin in run.environment.get("plugins", []) for part in plugin["parts"]]
        is_custom = f"architecture {run.config.get('model.arch')}" in parts
        given = name == "initial_weights" and (run.config.get("model.weights") or is_custom)
        own = run.fingerprints.get(name)
        if own is not None and own == earlier.fingerprints.get(name) and not given:
            yield meaning


def _unshared(run: Run, partner: Run) -> Iterator[str]:
    """Fingerprints that differ though all settings that they depend on agree."""
    fields = (
        {*run.config, *partner.config} - SAME_VARIANT_FIELDS - {"data.validation", "data.validation_pairs"}
    )
    changed = [field for field in fields if run.config.get(field) != partner.config.get(field)]
    for name, meaning in FINGERPRINTS.items():
        group = "model." if name == "initial_weights" else "data."
        own, other = run.fingerprints.get(name), partner.fingerprints.get(name)
        is_explained = any(field.startswith(group) for field in changed)
        if None not in (own, other) and own != other and not is_explained:
            yield meaning
