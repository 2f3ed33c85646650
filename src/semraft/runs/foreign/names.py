"""Read the variant and the seed of other code's runs from their paths."""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from semraft.storage.paths import absolute_path
from semraft.system.notices import warn

GENERIC_FOLDER = re.compile(
    r"(lightning_|tb_)?logs?|runs|tb|tensorboard|events|summary|checkpoints?|ckpts?|weights|models|train",
    re.I,
)
"""Matches the folders that do not name a run."""
_ATTEMPT = re.compile(
    # The default folder of PyTorch's `SummaryWriter` has the time, the host and any comment.
    r"[a-z]{3}\d\d_\d\d-\d\d-\d\d(_(?![^_/]*(seed|base))[^_/]*)?"
    r"|(?<!\d)20\d\d-?\d\d-?\d\d([-_T ]\d\d[-_:.]?\d\d([-_:.]?\d\d)?)?"
    r"|(?<![a-z])(version_\d+|(resumed?|restart(ed)?|continued)[-_]?\d*)(?![a-z])",
    re.I,
)
"""Matches what distinguishes two starts of one training."""
_SEEDS = (
    re.compile(r"seed[-_= ]?(\d+)", re.I),
    re.compile(r"(?<![a-z\d])(?:s|run[-_ ]?|rep[-_ ]?)(\d+)(?![a-z\d.])", re.I),
)
_LAST_NUMBER = re.compile(r"(.*)[-_/ ](\d+)")


class NamedRun(NamedTuple):
    """A training run, which has several places if it was continued in another one."""

    name: str
    variant: str
    seed: int
    places: list[Path]


def name_runs(steps: Mapping[Path, Collection[int]]) -> list[NamedRun]:
    """Group places into runs, given the steps that each has. The variants with `base` in their name lead."""
    names = _shorten(list(steps))
    groups: dict[tuple[str, int | None], list[Path]] = {}
    for place, key in _split_names(names).items():
        groups.setdefault(key, []).append(place)
    runs = []
    for (variant, seed), places in groups.items():
        chains = list(_chain_places(places, steps))
        if seed is None and len(groups) == 1 < len(chains):  # Times alone do not tell seeds from variants.
            titles = (names[chain[0]].removeprefix(f"{variant}/") for chain in chains)
            return [NamedRun(title, title, 0, chain) for title, chain in zip(titles, chains, strict=True)]
        if seed is None:
            for number, chain in enumerate(chains):
                name = names[chain[0]] if len(chains) > 1 else variant
                runs.append(NamedRun(name, variant, number, chain))
            continue
        *others, longest = sorted(chains, key=lambda chain: max(steps[chain[-1]]))
        runs.append(NamedRun(f"{variant}-seed{seed}", variant, seed, longest))
        for chain in others:
            if max(steps[chain[-1]]) == max(steps[longest[-1]]):
                raise ValueError(
                    f"{chain[0]} and {longest[0]} have the same name, seed and length: rename one of them"
                )
            warn(
                f"{chain[0]} is left out, because {longest[0]} has the same name and seed: rename one of them"
            )
    order = list(dict.fromkeys(run.variant for run in runs))
    return sorted(
        runs, key=lambda run: ("base" not in run.variant.lower(), order.index(run.variant), run.seed)
    )


def _chain_places(places: Sequence[Path], steps: Mapping[Path, Collection[int]]) -> Iterator[list[Path]]:
    """Join each place that begins at a later step with the one before it, which it continues."""
    chain: list[Path] = []
    for place in sorted(places):
        if chain and min(steps[place]) <= min(steps[chain[-1]]):
            yield chain
            chain = []
        chain.append(place)
    yield chain


def _shorten(places: Sequence[Path]) -> dict[Path, str]:
    """Remove the generic folders, and the folders at both ends that all places share and that name no run."""
    parts = [
        [part for part in absolute_path(place).parts[1:] if not GENERIC_FOLDER.fullmatch(part)]
        or [place.name]
        for place in places
    ]
    while len(parts) > 1 and all(len(each) > 1 and each[-1] == parts[0][-1] for each in parts):
        if _split_seed(parts[0][-1])[1] is not None:
            break
        parts = [each[:-1] for each in parts]
    while all(
        each[0] == parts[0][0] and re.search(r"\D", _split_seed("/".join(each[1:]))[0]) for each in parts
    ):
        if len(parts) == 1 and len(parts[0]) == 2 and "seed" in parts[0][0] and "seed" not in parts[0][1]:
            break
        parts = [each[1:] for each in parts]
    return {place: "/".join(each) for place, each in zip(places, parts, strict=True)}


def _split_names(names: Mapping[Path, str]) -> dict[Path, tuple[str, int | None]]:
    """Split off the seeds. A bare number is one if several variants end in the same numbers."""
    split = {place: _split_seed(name) for place, name in names.items()}
    unseeded = {place: variant for place, (variant, seed) in split.items() if seed is None}
    matches = {place: match for place, name in unseeded.items() if (match := _LAST_NUMBER.fullmatch(name))}
    numbers: dict[str, set[str]] = {}
    for match in matches.values():
        numbers.setdefault(match[1], set()).add(match[2])
    for place, match in matches.items():
        is_shared = sum(len(numbers[match[1]] & others) > 1 for others in numbers.values()) > 1
        if is_shared or numbers[match[1]] & {"42", "1234"}:
            split[place] = match[1], int(match[2])
    return {place: (variant or names[place], seed) for place, (variant, seed) in split.items()}


def _split_seed(name: str) -> tuple[str, int | None]:
    """Return a name without its seed and its time, and the seed if it states one."""
    name = _ATTEMPT.sub("", name)
    seed = None
    if match := next(filter(None, (pattern.search(name) for pattern in _SEEDS)), None):
        seed = int(match[1])
        name = match.re.sub("", name)
    parts = (re.sub(r"([-_ ])[-_ ]+", r"\1", part).strip("-_ .") for part in name.split("/"))
    return "/".join(dict.fromkeys(filter(None, parts))), seed
