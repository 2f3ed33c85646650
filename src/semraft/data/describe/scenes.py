"""Grouping of sequences into scenes.

A scene is one drive. Its weather variants and its cameras are separate sequences, but they show the same
street, so they must not lie in different splits.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import pairwise
from pathlib import Path

import numpy as np
from scipy.sparse import coo_array
from scipy.sparse.csgraph import connected_components

from semraft.data.checks.overlap import MIN_CORRELATION, appearance, flow_varies
from semraft.data.describe.pairing import Candidate, Fit, Pairs
from semraft.sample import DamagedFile
from semraft.storage.hashes import file_sha256

MAX_OPENED = 2000
"""If there are more sequences than this, they are grouped by their names only."""
_VARIANT = re.compile(
    r"\b(\d+ deg|(cam|camera|view|image|colored) \d\d?(?= /)|(cam|camera) \d\d?|cam|camera|stereo|omni"
    r"|left|right|front|rear|back|center|clone|clean|final|clear|sun|sunny|cloudy|overcast|wet|fog|foggy|haze"
    r"|rain|rainy|softrain|rainnight|snow|snowy|storm|dawn|morning|noon|day|sunset|dusk|evening|night"
    r"|spring|summer|fall|autumn|winter|winternight)\b"
)
"""Words of a path that name a camera or the weather."""
type _Sequences = dict[str, list[tuple[Candidate, Path | None]]]


def group_scenes(folder: Path, pairs: Pairs, fit: Fit | None) -> dict[str, str]:
    """Assign each sequence, identified by `Candidate.scene`, to a scene.

    Sequences share a scene if their paths differ only in words for cameras and weather, if their first frames
    show the same view, or if their first flow files are identical.
    """
    sequences: _Sequences = defaultdict(list)
    for pair, flow in pairs:
        sequences[pair.scene].append((pair, flow))
    links = list(_links_by_name(sequences))
    if 1 < len(sequences) <= MAX_OPENED:
        links += _links_by_content(folder, sequences, fit)
    ends = np.array(links, np.int32).reshape(-1, 2).T
    graph = coo_array((np.ones(len(links)), (ends[0], ends[1])), shape=(len(sequences),) * 2)
    groups: dict[int, list[str]] = defaultdict(list)
    for name, group in zip(sequences, connected_components(graph, directed=False)[1].tolist(), strict=True):
        groups[group].append(name)
    folders = {group: _shared_folder(names) for group, names in groups.items()}
    uses = Counter(folders.values())
    return {
        name: folders[group] if folders[group] and uses[folders[group]] == 1 else names[0]
        for group, names in groups.items()
        for name in names
    }


def _links_by_name(sequences: _Sequences) -> Iterator[tuple[int, int]]:
    drives: dict[tuple[str, ...], list[tuple[int, str]]] = defaultdict(list)
    for number, pairs in enumerate(sequences.values()):
        first, last = _words(pairs[0][0].image1), _words(pairs[-1][0].image2)
        # The words that differ between the first and the last frame are frame numbers or time stamps.
        name = " ".join(word for word, other in zip(first, last, strict=False) if word == other)
        drives[tuple(_VARIANT.sub("", name).replace("/", " ").split())].append((number, name))
    for members in drives.values():
        if len({name for _, name in members}) > 1:
            yield from pairwise(number for number, _ in members)


def _words(path: Path) -> list[str]:
    spaced = re.sub(r"(?<=[a-z])(?=[A-Z])", " ", path.with_suffix("").as_posix())
    return re.findall(r"\d+|[^\W\d_]+|/", spaced.lower())


def _links_by_content(folder: Path, sequences: _Sequences, fit: Fit | None) -> Iterator[tuple[int, int]]:
    firsts = [pairs[0] for pairs in sequences.values()]
    looks = np.stack([appearance(folder / pair.image1) for pair, _ in firsts])
    yield from enumerate(np.argmax(looks @ looks.T + np.eye(len(looks)) >= MIN_CORRELATION, axis=1).tolist())
    seen: dict[str, int] = {}
    for number, (_, flow) in enumerate(firsts):
        with suppress(DamagedFile, OSError):
            if fit and flow:
                other = seen.setdefault(file_sha256(folder / flow), number)
                if other != number and flow_varies(*fit.units.read(folder / flow)):
                    yield other, number


def _shared_folder(names: Sequence[str]) -> str:
    """Return the folder names that the first frames of all these sequences have in common."""
    columns = zip(*(name.split("/")[:-1] for name in names), strict=False)
    return "/".join(column[0] for column in columns if len(set(column)) == 1)
