"""Check that runs are comparable: they share a protocol, their seeds differ, and their variants are paired.

A bug can make runs with different seeds identical, as happened in the original study. The environment.json of
each run therefore has fingerprints of its initial weights, sample order and first batches. Runs without
fingerprints are still compared, and the report lists them.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from semraft.config.resumable import protocol_changes
from semraft.results.analysis.inputs import data_differences, have_comparable_batches
from semraft.results.analysis.runs import Run
from semraft.results.analysis.variants import Counted, comparable, differences

FINGERPRINTS = {
    "initial_weights": "initial weights",
    "sample_order": "sample order",
    "first_batches": "first batches",
}
"""The label in the report for each fingerprint in environment.json."""


class DuplicateSeed(NamedTuple):
    """A run that duplicates an earlier seed. `of` is that seed, and `same` lists the equal fingerprints."""

    variant: str
    seed: int
    of: int
    same: tuple[str, ...]


class UnpairedRun(NamedTuple):
    """A run that is not paired with its reference run, because the fingerprints in `differs` do not match."""

    variant: str
    seed: int
    differs: tuple[str, ...]


def find_duplicate_seeds(groups: Mapping[str, Sequence[Run]]) -> Iterator[DuplicateSeed]:
    """Yield the runs of each variant that fully or partly duplicate a run with an earlier seed.

    Initial weights that are loaded from a file are the same for every seed and do not indicate a duplicate.
    """
    for variant, runs in groups.items():
        counted: list[Run] = []
        for run in runs:
            shared = ((earlier.seed, tuple(_shared_between_seeds(run, earlier))) for earlier in counted)
            if again := next(((of, same) for of, same in shared if same), None):
                yield DuplicateSeed(variant, run.seed, *again)
            else:
                counted.append(run)


def count_runs(groups: Mapping[str, Sequence[Run]]) -> Counted:
    """Return the runs that enter the statistics. A seed that was run twice counts with its first run."""
    left_out = {
        (again.variant, again.seed) for again in find_duplicate_seeds(groups) if again.seed != again.of
    }
    return {
        name: {run.seed: run for run in reversed(group) if (name, run.seed) not in left_out}
        for name, group in groups.items()
    }


def find_unpaired_runs(
    groups: Mapping[str, Sequence[Run]], references: Mapping[str, str]
) -> Iterator[UnpairedRun]:
    """Yield the runs that differ from their reference in batches or initial weights, despite equal settings.

    The reference is the run with the same seed of the variant that `references` names.
    """
    for variant, reference in references.items():
        partners = {run.seed: run for run in groups.get(reference, ())}
        for run in groups[variant]:
            if run.seed in partners and (differs := tuple(_unshared(run, partners[run.seed]))):
                yield UnpairedRun(variant, run.seed, differs)


def pair_runs(counted: Counted, variant: str, reference: str) -> list[tuple[Run, Run]]:
    """Return each run of a variant with the reference's run of the same seed, unless they are unpaired."""
    partners = counted.get(reference, {})
    return [
        (run, partners[seed])
        for seed, run in sorted(counted[variant].items())
        if seed in partners and not any(_unshared(run, partners[seed]))
    ]


def without_fingerprints(runs: Sequence[Run]) -> list[str]:
    """Return the names of the runs that lack a fingerprint."""
    return [
        run.name for run in runs if not (run.is_foreign or FINGERPRINTS.keys() <= run.fingerprints.keys())
    ]


def require_settings(run: Run, protocol: Mapping[str, Any]) -> None:
    """Raise a ValueError unless a run has the values that `protocol` gives to its dotted fields."""
    for field in protocol_changes(protocol, run.config):
        if protocol[field] != "auto":  # A run records the value that `auto` was resolved to.
            raise ValueError(
                f"{run.path} was run with {field} {run.config[field]}, but its study has {protocol[field]}: "
                "restore that setting, or move the run's folder away to train it again"
            )


def require_one_protocol(runs: Sequence[Run], protocol: Mapping[str, Any]) -> None:
    """Raise a ValueError if runs differ from `protocol`, in their data, or in their last validation's step.

    If the protocol leaves the steps open, validations must agree among the runs of each length.
    """
    for run in runs:
        require_settings(run, protocol)
    for mismatch in data_differences(runs):
        raise ValueError(f"cannot compare the runs, because {mismatch}")
    by_length = [[run for run in runs if run.steps == steps] for steps in {run.steps for run in runs}]
    for split in dict.fromkeys(split for run in runs for split in run.splits):
        if not all(comparable(group, split) for group in by_length):
            raise ValueError(f"the last validations of the runs on {split} differ in pairs or step")


def _shared_between_seeds(run: Run, earlier: Run) -> Iterator[str]:
    if run.seed == earlier.seed:
        yield "seed"
    if run.is_foreign and run.splits and run.logged == earlier.logged:
        yield "scores"
    # A plugin's function may load pretrained weights, which are the same for every seed.
    parts = [part for plugin in run.environment.get("plugins", []) for part in plugin["parts"]]
    is_custom = f"architecture {run.config.get('model.arch')}" in parts
    # With one pair, all seeds have the same order. Without augmentation, they have the same batches too.
    pairs = [dataset.get("pairs") for dataset in run.environment.get("data", {}).get("train", [])]
    if pairs == [1] and run.fingerprints != earlier.fingerprints:
        return
    for name, meaning in FINGERPRINTS.items():
        is_pretrained = name == "initial_weights" and (run.config.get("model.weights") or is_custom)
        fingerprint = run.fingerprints.get(name)
        if fingerprint is not None and fingerprint == earlier.fingerprints.get(name) and not is_pretrained:
            yield meaning


def _unshared(run: Run, partner: Run) -> Iterator[str]:
    """Yield the fingerprints that differ between two runs although the relevant settings are equal."""
    changed = differences([run, partner]).keys() - {"data.validation", "data.validation_pairs"}
    for name, meaning in FINGERPRINTS.items():
        group = "model." if name == "initial_weights" else "data."
        digest, partner_digest = run.fingerprints.get(name), partner.fingerprints.get(name)
        is_explained = any(field.startswith(group) for field in changed)
        is_explained |= name == "first_batches" and not have_comparable_batches(run, partner)
        if None not in (digest, partner_digest) and digest != partner_digest and not is_explained:
            yield meaning
