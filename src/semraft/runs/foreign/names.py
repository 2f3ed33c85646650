"""Read the variant and the seed of other code's runs from their paths."""

import os
import re
from collections.abc import Collection, Mapping
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from semraft.storage.paths import absolute_path
from semraft.system.notices import option, warn

GENERIC_FOLDER = re.compile(
    r"(lightning_|tb_|csv_)?logs?|runs|tb|tensorboard|events|summary|scalars|metrics|progress|history"
    r"|checkpoints?|ckpts?|weights|models",
    re.I,
)
"""Matches the folders that do not name a run."""
SEED = re.compile(r"(.*)(?:seed[-_= ]?|(?<![a-z\d])s(?=\d+(?![a-z\d])))(\d+)(?!\.?\d)(.*)", re.I)
_DEFAULT_FOLDER = r"[A-Z][a-z]{2}\d\d_\d\d-\d\d-\d\d"
_TIME = re.compile(
    rf"^version_\d+$|{_DEFAULT_FOLDER}"
    r"|(?<![a-z\d])20\d\d-?(0[1-9]|1[012])-?[0-3]\d([-_T ]\d\d[-_:.]?\d\d([-_:.]?\d\d)?)?(?!\d)",
    re.I,
)
_RESUMED = re.compile(r"[-_ /]?(?<![a-z])(resumed?|restart(ed)?|continued)([-_]?\d+)?(?![a-z])", re.I)


class Part(NamedTuple):
    """What one place has logged of a run."""

    steps: Collection[int]
    time_s: float = 0
    host: str = ""
    """The machine, which PyTorch's `SummaryWriter` puts into the name of its default folder."""

    @property
    def first_step(self) -> int:
        """The first step after 0, at which a restart may log its settings again."""
        return min(filter(None, self.steps), default=0)

    @property
    def interval(self) -> int:
        """The least distance between two steps."""
        return min((b - a for a, b in pairwise(sorted({*self.steps} - {0}))), default=0)


class NamedRun(NamedTuple):
    """A training run, which has several places if it was continued in another one."""

    name: str
    variant: str
    seed: int
    places: list[Path]


def name_runs(parts: Mapping[Path, Part], pattern: str = "", roots: Collection[Path] = ()) -> list[NamedRun]:
    """Group places into runs, after `rename_places`. `roots` are the paths that the user has named.

    The variants with `base` in their name lead.
    """
    renamed = rename_places(parts, pattern)
    folders = {place: _clean_folders(renamed[place], parts[place].host) for place in parts}
    names = {place: _split_seed(name) for place, name in _shorten(folders).items()}
    outer = {folder for root in roots for folder in _clean_folders(absolute_path(root).parent, "")}
    variants = dict.fromkeys(variant for variant, _ in names.values())
    names = {place: (_drop_above(variant, variants, outer), seed) for place, (variant, seed) in names.items()}
    families: dict[tuple[str, int | None], list[Path]] = {}
    for place in sorted(parts, key=lambda place: (parts[place].time_s, parts[place].first_step, place)):
        families.setdefault((_RESUMED.sub("", names[place][0]), names[place][1]), []).append(place)
    starts: dict[tuple[str, int | None], list[list[Path]]] = {}
    for places in families.values():
        first = min(parts[place].first_step for place in places)
        # A start is so early that the run cannot have logged before it.
        chains = {it: [it] for it in places if parts[it].first_step <= max(first, parts[it].interval)}
        for at, place in enumerate(places):
            if place not in chains:  # It continues the last start before it that got as far, or the furthest.
                earlier = [chains[it] for it in reversed(places[:at]) if it in chains] or [*chains.values()]
                reached = parts[place].first_step - parts[place].interval
                max(earlier, key=lambda chain: min(max(parts[chain[-1]].steps), reached)).append(place)
        for place, chain in chains.items():
            starts.setdefault(names[place], []).append(chain)
    runs = []
    for (variant, seed), attempts in starts.items():
        if seed is not None:
            runs.append(NamedRun(f"{variant}-seed{seed}", variant, seed, _choose_places(attempts, parts)))
            continue
        above = Path(os.path.commonpath([absolute_path(chain[0]) for chain in attempts]))
        for chain in attempts:  # Nothing calls several starts seeds, so they are variants.
            below = absolute_path(chain[0]).relative_to(above).as_posix()
            title = below if variant in below else Path(variant, below).as_posix()
            runs.append(NamedRun(title, title, 0, chain))
    found = [variant for variant, _ in names.values()]
    order = {run.name: found.index(names[run.places[0]][0]) for run in runs}
    return sorted(runs, key=lambda run: ("base" not in run.variant.lower(), order[run.name], run.seed))


def rename_places(places: Collection[Path], pattern: str) -> dict[Path, Path]:
    """Spell the first names that match a pattern, such as `{variant}/run{seed}`, as `variant-seedK`."""
    paths = {place: absolute_path(place) for place in places}
    if not pattern:
        return paths
    fields = {"{variant}": "([^/]+)", "{seed}": r"(?P<seed>\d+)", "*": "[^/]*"}
    pieces = re.split(r"(\{variant\}|\{seed\}|\*)", pattern)
    if pieces.count("{seed}") != 1 or "{variant}" not in pieces:
        raise ValueError(f"{option('names', pattern)} must contain {{variant}} and one {{seed}}")
    names = "".join(fields.get(piece, re.escape(piece)) for piece in pieces)
    expression = re.compile(rf"(?<=/){names}(?=/|$|\.[a-z])")
    shared = len(os.path.commonpath(list(paths.values())))
    renamed = {}
    for place, path in paths.items():
        text = path.as_posix()
        if matches := list(filter(None, (expression.match(text, start) for start in range(len(text))))):
            match = next((match for match in matches if match.end() > shared), matches[-1])
            words = [word for at, word in enumerate(match.groups(), 1) if at != expression.groupindex["seed"]]
            name = f"{'-'.join(words)}-seed{match['seed']}"
            renamed[place] = Path(text[: match.start()] + name + text[match.end() :])
    if not renamed:
        raise ValueError(f"{option('names', pattern)} matches none of the paths, such as {min(places)}")
    return paths | renamed


def _choose_places(attempts: list[list[Path]], parts: Mapping[Path, Part]) -> list[Path]:
    """Return the places of one seed in the order of time, or else those of its longest attempt."""
    places = [place for chain in attempts for place in chain]
    if len({parts[place].time_s for place in places} - {0}) == len(places):
        return sorted(places, key=lambda place: parts[place].time_s)
    ends = {chain[0]: max(parts[chain[-1]].steps) for chain in attempts}
    *others, longest = sorted(attempts, key=lambda chain: ends[chain[0]])
    for first, *_ in others:
        if ends[first] == ends[longest[0]]:
            raise ValueError(f"{first} and {longest[0]} have the same name, seed and length: rename one")
        warn(f"{first} is left out, because {longest[0]} has the same name and seed: rename one of them")
    return longest


def _clean_folders(path: Path, host: str) -> tuple[str, ...]:
    """Return the folders of a path without the generic ones, and without the time and the host of a start."""
    names: list[str] = []
    for name in (name for name in path.parts[1:] if not GENERIC_FOLDER.fullmatch(name)):
        if start := re.fullmatch(f"{_DEFAULT_FOLDER}_(.*)", name):
            # Without the host, a comment cannot be split off. The folder above may then name the run.
            is_named = names and SEED.match(names[-1]) and not SEED.match(name)
            name = (
                "" if is_named and not (host and start[1].startswith(host)) else start[1].removeprefix(host)
            )
        names += filter(None, [_TIME.sub("", name).strip("-_ .")])
    return tuple(names) or (path.name,)


def _shorten(folders: Mapping[Path, tuple[str, ...]]) -> dict[Path, str]:
    """Remove the folders at both ends that all places share, as far as a variant and the seeds remain."""
    names = list(folders.values())
    while len(set(names)) > 1 and all(len(each) > 1 and each[-1] == names[0][-1] for each in names):
        if SEED.match(names[0][-1]):
            break
        names = [each[:-1] for each in names]
    while all(
        each[0] == names[0][0] and re.search(r"\D", _split_seed("/".join(each[1:]))[0]) for each in names
    ):
        if len(set(names)) == 1 and len(names[0]) == 2 and SEED.match(names[0][0]):
            break
        names = [each[1:] for each in names]
    return {place: "/".join(each) for place, each in zip(folders, names, strict=True)}


def _drop_above(variant: str, variants: Collection[str], above: Collection[str]) -> str:
    """Remove the first folders of a variant that are among `above`, as long as the rest is distinct."""
    first, _, rest = variant.partition("/")
    is_name = re.search(r"\D", rest) and sum(f"/{each}".endswith(f"/{rest}") for each in variants) == 1
    is_dropped = is_name and first in above and not first.lower().startswith("base")
    return _drop_above(rest, variants, above) if is_dropped else variant


def _split_seed(name: str) -> tuple[str, int | None]:
    """Return a name without its last seed, and that seed."""
    seeds = {folder: match for folder in name.split("/") if (match := SEED.match(folder))}
    seed = int([*seeds.values()][-1][2]) if seeds else None
    bare = {folder: match[1] + match[3] for folder, match in seeds.items() if int(match[2]) == seed}
    folders = (re.sub(r"([-_ ])[-_ ]+", r"\1", bare.get(it, it)).strip("-_ .") for it in name.split("/"))
    return "/".join(dict.fromkeys(filter(None, folders))), seed
