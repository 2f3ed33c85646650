"""Options with which the user overrides the guesses of `semraft data describe`."""

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Literal

from semraft.config.data import IdTable
from semraft.data.datasets.pair_table import Zeros
from semraft.data.file_names import series_name
from semraft.data.files.channels import Channels
from semraft.data.files.flow_units import FlowUnits
from semraft.storage.paths import relative_path, with_slashes

Role = Literal["frames", "flow", "labels", "instances", "occlusion", "valid", "invalid", "ignore"]
"""The role of a file. Each role has a command-line option of the same name."""


@dataclass(frozen=True, kw_only=True)
class Stated:
    """The options of `semraft data describe`."""

    patterns: Mapping[Role, Sequence[str]] = field(default_factory=dict)
    """The folders, glob patterns or series names (such as `flow/#.flo`) that select each role's files."""
    label_table: IdTable | None = None
    label_channel: str = ""
    instance_channels: Channels = ()
    units: FlowUnits | None = None
    bits: int | None = None
    zeros: Zeros | None = None
    stills: bool | None = None
    """Whether the labeled images are still images or consecutive frames. By default their content decides."""

    def has(self, role: Role) -> bool:
        """Return whether the user specified the files of a role. If so, no other file gets that role."""
        return bool(self.patterns.get(role))

    def roles_of(self, folder: Path, paths: Sequence[Path]) -> dict[Path, tuple[Role, ...]]:
        """Return the roles that the user's patterns assign to each file. `ignore` overrides all other roles.

        Raises:
            ValueError: If a pattern selects no file, or a file gets two roles that exclude each other.
        """
        roles: dict[Path, tuple[Role, ...]] = {}
        for role, patterns in self.patterns.items():
            selected = {path for pattern in patterns for path in _select(folder, paths, role, pattern)}
            for path in selected:
                roles[path] = (*roles.get(path, ()), role)
        for path, stated in sorted(roles.items()):
            if "ignore" in stated:
                roles[path] = ("ignore",)
            elif len(stated) > 1 and set(stated) != {"labels", "instances"}:
                raise ValueError(
                    f"--{stated[0]} and --{stated[1]} both select {path}: a file can have only one role"
                )
        return roles


def _select(folder: Path, paths: Sequence[Path], role: Role, pattern: str) -> list[Path]:
    """Return the files that match a pattern, which is relative to the folder or to the working directory."""
    for text in (with_slashes(os.path.normpath(pattern)), relative_path(pattern or ".", folder)):
        if matches := [path for path in paths if _matches(path, text)]:
            return matches
    example = f", such as {series_name(paths[0])}" if paths else ""
    raise ValueError(
        f"--{role} {pattern}: no file in {folder} matches; expected a subfolder or a pattern{example}"
    )


def _matches(path: Path, pattern: str) -> bool:
    name = path.as_posix()
    if pattern in (name, series_name(path)) or name.startswith(f"{pattern}/"):
        return True
    return fnmatchcase(name, pattern) or fnmatchcase(name, f"{pattern}/*")
