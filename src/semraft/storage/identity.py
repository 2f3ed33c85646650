"""What identifies a result: its code, its weights, its data and its request, and how two results differ."""

import json
import os
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from semraft.storage.code_scope import Scope
from semraft.storage.hashes import digest_files, digest_name
from semraft.storage.own_code import Edits, files_of, migrate_edits
from semraft.storage.paths import PathName, absolute_path
from semraft.storage.protected import RUN_IDENTITY, is_run
from semraft.storage.records import read_json
from semraft.storage.shipped import hugging_face, shipped_names
from semraft.storage.shipped.public import find_downloadable
from semraft.storage.user_code import PluginRecord, changed_files
from semraft.system.notices import option, switch, warn

type Inputs = dict[str, list[str]]
"""The digests of each input's content, by the digest of its place or by words such as "another mask".

An input has no digests if its content is not known.
"""

ACCEPTS_EDITS = ContextVar("accepts_edits", default=False)
"""Whether the user has passed `accept_edits`."""


class Identity(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, dict=True):
    """All that a result depends on. Versions and devices are left out, so that it outlasts an upgrade."""

    edits: Edits = {}
    plugins: list[PluginRecord] = []
    weights: Inputs = {}
    data: Inputs = {}
    request: dict[str, Any] | None = None
    """The result of `state_request`, or None if it was not recorded."""
    ranges: dict[str, tuple[int, int]] = {}
    """The first and the last number of what some arguments select. A wider range includes a narrower one."""

    @cached_property
    def contents(self) -> set[str]:
        """The digests of all inputs."""
        return {digest for digests in (*self.weights.values(), *self.data.values()) for digest in digests}


class Difference(NamedTuple):
    """A way in which a result is not the wanted one."""

    text: str
    is_other_request: bool = False
    """Whether something else was asked for. Otherwise the code or an input has changed in its place."""


def find_differences(recorded: Identity, wanted: Identity, *scopes: Scope) -> list[Difference]:
    """Return how a result differs from a wanted one, or nothing if the wanted one equals or includes it.

    An edit counts only if it may act in all `scopes`. Other requests come first.
    """
    others: list[str] = []
    changes = [f"other code in {file}" for file in find_changed_code(recorded, wanted, *scopes)]
    for text, inputs in (("other weights", recorded.weights), ("another input", recorded.data)):
        for place, digests in inputs.items():
            if not (digests and wanted.contents.issuperset(digests)):
                is_in_place = " " in place or place in wanted.weights or place in wanted.data
                (changes if is_in_place else others).append(place if " " in place else text)
    if recorded.request is not None and wanted.request is not None:
        names = recorded.request | wanted.request
        stated = (name for name in names if recorded.request.get(name) != wanted.request.get(name))
        others += [f"another value of {option(name)}" for name in stated]
    elif wanted.request is not None:
        changes.append("options that were not recorded")
    for name, (first, last) in recorded.ranges.items():
        wanted_first, wanted_last = wanted.ranges.get(name, (first, last))
        others += [f"{name} that this request leaves out"] * (first < wanted_first or wanted_last < last)
    return [Difference(text, text in others) for text in dict.fromkeys([*others, *changes])]


def find_changed_code(recorded: Identity, wanted: Identity, *scopes: Scope) -> list[str]:
    """Name the files of the `find_differences` in the code. Plugins are matched by the parts they define."""
    old, new = migrate_edits(recorded.edits), migrate_edits(wanted.edits)
    changed = {key: "" for key in old | new if old.get(key) != new.get(key)}
    for scope in scopes:
        changed = scope.select(changed)
    files = files_of(changed)
    before, now = (
        {part: plugin for plugin in identity.plugins for part in plugin["parts"]}
        for identity in (recorded, wanted)
    )
    files += [file for part in now if part in before for file in changed_files(now[part], before[part])]
    return list(dict.fromkeys(files))


def state_request(options: Mapping[str, object]) -> dict[str, Any]:
    """Convert options to JSON values. Unset ones are left out, so that a later release may add some."""
    stated = {
        name: value
        for name, value in options.items()
        if value is not False and value not in (None, "", (), [], {})
    }
    return dict(json.loads(json.dumps(stated, default=str)))


def identify_inputs(
    names: Iterable[PathName], out: Path, are_weights: bool = False, contents: Iterable[PathName] = ()
) -> Inputs:
    """Describe files, runs, folders or plain names as the inputs of the file `out`, which may move with them.

    A run stands for its last checkpoint if `are_weights`, and otherwise for records that stay as it trains.
    Another folder stands for those of `contents` that it holds, so that it includes its subfolders.
    """
    paths = list(map(absolute_path, contents))
    inputs = {}
    for name in (os.fspath(name) for name in names if name):
        held = (str(path) for path in paths if path.is_relative_to(absolute_path(name)) and path.exists())
        digests = (digest for path in held for digest in _digest_input(path, are_weights))
        inputs[locate_input(name, out)] = _digest_input(name, are_weights) or sorted(digests)
    return inputs


def locate_input(name: PathName, out: Path) -> str:
    """Hash the place of an input as seen from the file `out`, or else its plain name."""
    place = os.fspath(name)
    if path := _path_of(place):
        place = path.as_posix()
        with suppress(ValueError):  # Windows has no relative path to another drive.
            place = Path(os.path.relpath(path, absolute_path(out).parent)).as_posix()
    return digest_name(place)[-16:]


def _path_of(name: str) -> Path | None:
    if name in shipped_names() or find_downloadable(name) or not os.path.exists(name):
        return None
    path = absolute_path(name)
    return path.parents[1] if path.name == "last.pt" and is_run(path.parent.parent) else path


def _digest_input(name: str, are_weights: bool) -> list[str]:
    if (path := _path_of(name)) is None:
        return [digest_name(name)[-16:]]
    if file := hugging_face.file_in(path) if path.is_dir() else path:
        return [digest_files([file])]
    # Any other folder is known only by its place, because reading it could take hours.
    runs = [path] if is_run(path) else filter(is_run, list(path.glob("runs/*/")) or path.glob("*/"))
    return sorted(
        digest_files([run / "checkpoints/last.pt"]) if are_weights else _digest_run(run) for run in runs
    )


def _digest_run(run: Path) -> str:
    """Hash what distinguishes a run from all others, and stays when it is resumed or extended."""
    values: dict[str, Any] = {}
    for name in RUN_IDENTITY:
        with suppress(OSError, ValueError):  # Reading the run reports it.
            values |= read_json(run / name, dict)
    return digest_name(repr([values.get(key) for key in ("recipe", "seed", "model", "loss", "started")]))[
        -16:
    ]


@contextmanager
def accepting_edits(accepts: bool = True) -> Iterator[None]:
    """Let `require_accepted` only warn during a block."""
    token = ACCEPTS_EDITS.set(accepts or ACCEPTS_EDITS.get())
    try:
        yield
    finally:
        ACCEPTS_EDITS.reset(token)


def require_accepted(problem: str, remedy: str = "pass") -> None:
    """Raise a ValueError about other code, or only warn if the user accepts edits."""
    if not ACCEPTS_EDITS.get():
        raise ValueError(
            f"{problem}: restore that code, or {remedy} {switch('accept_edits')} if the edit is harmless"
        )
    warn(problem)
