"""Remove absolute paths from what users share, because such a path often holds the user's name."""

import os
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from semraft.storage.paths import user_path

_WORD = r'[^\s/\\"`,;=]+'
_START = r"""(?<![^\s"'`=(,\[])"""
_FOLDERS = re.compile(
    rf"""{_START}(?:[A-Za-z]:)?[/\\]{{1,2}}((?:{_WORD}(?: (?!-){_WORD}){{0,3}}[/\\])*)(?={_WORD})"""
)
"""Matches an absolute path of any system up to its last name. The name of a folder may have spaces."""


def hide_places(value: Any) -> Any:
    """Shorten each absolute path in a text or a JSON value to its last name.

    Examples:
        >>> hide_places({"root": ["viper=/home/Ann Lee/viper,kitti=data/kitti"]})
        {'root': ['viper=.../viper,kitti=data/kitti']}
    """
    if isinstance(value, dict):
        return {key: hide_places(item) for key, item in value.items()}
    if isinstance(value, list):
        return list(map(hide_places, value))
    return _FOLDERS.sub(".../", value) if isinstance(value, str) else value


def hide_in_command(command: str) -> str:
    """Shorten the paths of a command. Those in the working folder or the home folder can still be pasted."""
    here = Path.cwd()
    home = user_path("~")
    # A path that starts above the home folder would hold the user's name.
    starts = {home: "~/"} if here in home.parents else {here: "", home: "~/"}
    for folder, start in starts.items():
        command = re.sub(rf"{_START}{re.escape(f'{folder}{os.sep}')}", start, command)
    return str(hide_places(command))


def shorten_names(names: Iterable[str]) -> dict[str, str]:
    """Shorten the absolute paths in some names, but keep the folders that distinguish the names.

    Examples:
        >>> list(shorten_names(["/data/a/last.pt", "/data/b/last.pt", "small"]).values())
        ['.../a/last.pt', '.../b/last.pt', 'small']
    """
    distinct = list(dict.fromkeys(names))
    for kept in range(max(map(len, distinct), default=0)):
        short = {name: _keep_folders(name, kept) for name in distinct}
        if len(set(short.values())) == len(distinct):
            return short
    return {name: name for name in distinct}


def _keep_folders(text: str, count: int) -> str:
    def shorten(match: re.Match[str]) -> str:
        folders = re.findall(r"[^/\\]+", match[1])
        return "/".join(["...", *folders[max(len(folders) - count, 0) :], ""])

    return _FOLDERS.sub(shorten, text)
