"""Pairs that lack an optional file, as while an archive is being unpacked."""

from collections.abc import Collection, Iterator
from dataclasses import replace

from semraft.data.datasets.pairs import UNKNOWN
from semraft.sample import OPTIONAL_FIELDS, FlowDataset, Pair


def keep_incomplete(dataset: FlowDataset, required: Collection[str]) -> FlowDataset:
    """Add the pairs to a newly indexed dataset that lack only optional files whose roles are not `required`.

    The result does not provide those fields, but a pair that has their files keeps them.
    """
    dispensable = set(OPTIONAL_FIELDS).difference(required)
    pairs = []
    lacking: set[str] = set()
    for pair in dataset._listed:
        absent = _absent_roles(pair)
        if dataset.name == "virtual-kitti" and "instances1" in absent:  # Its table refers to the instances.
            absent |= pair.files.keys() & {"moving1"}
        # A still image is of no use without its labels.
        if absent <= dispensable and not (pair.is_still and "labels1" in absent):
            files = {role: path for role, path in pair.files.items() if role not in absent}
            pairs.append(replace(pair, files=files))
            lacking |= absent
    if not lacking:
        return dataset
    if "backward_flow" in lacking:
        lacking.add("backward_valid")
    if dataset.name == "files":  # It fills in these fields.
        lacking -= UNKNOWN.keys()
    kept = {pair.id for pair in pairs}
    return replace(
        dataset,
        pairs=tuple(pairs),
        provides=dataset.provides - lacking,
        problems=tuple(problem for problem in dataset.problems if problem.pair_id not in kept),
        stills=all(pair.is_still for pair in pairs),
    )


def describe_incomplete(dataset: FlowDataset) -> Iterator[str]:
    """Count the pairs that are left out for a missing file, and those that are used without one."""
    name = f"{dataset.name} {dataset.split}"
    if problems := dataset.problems:
        lost = len({problem.pair_id for problem in problems})
        total = max(len(dataset._listed), len(dataset) + lost)
        yield (
            f"{name}: {len(problems)} files cannot be used, for example {problems[0].path}: "
            f"{problems[0].kind}, so {lost} of {total} pairs are left out (semraft data check lists them)"
        )
    used = {pair.id for pair in dataset.pairs}
    if kept := [pair for pair in dataset._listed if pair.id in used and _absent_roles(pair)]:
        roles = ", ".join(sorted(set().union(*map(_absent_roles, kept))))
        yield (
            f"{name}: {len(kept)} of {len(dataset)} pairs lack files of {roles}, such as "
            f"{kept[0].files[min(_absent_roles(kept[0]))]}. They are used, but a score or another run that "
            "needs these files leaves them out"
        )


def _absent_roles(pair: Pair) -> set[str]:
    return {role for role, path in pair.files.items() if path not in pair.indexed_sizes}
