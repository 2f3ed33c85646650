"""Resolution of the paths in a table, which may follow Windows or macOS conventions, to existing files."""

import functools
import os
import unicodedata
from pathlib import Path

from semraft.storage.paths import with_slashes
from semraft.storage.spreadsheet import looks_like_formula, unescape_formula


def fold_name(text: str) -> str:
    """Normalize a name or a path for comparison: letter case, Unicode form, backslashes and line endings."""
    return unicodedata.normalize("NFKC", text).casefold().replace("\\", "/").replace("\r\n", "\n")


def protect_path(text: str) -> str:
    """Prefix a path with `./` if it would look like a formula or a comment, or starts with a space."""
    return f"./{text}" if _needs_protection(text) else text


def unprotect_path(text: str) -> str:
    """Undo `protect_path`."""
    return text[2:] if text.startswith("./") and _needs_protection(text[2:]) else text


def _needs_protection(text: str) -> bool:
    return looks_like_formula(text) or text.startswith("#") or text[:1].isspace()


class FileLocator:
    """Resolves the paths of a table below a root folder. Each folder is listed once."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._names = functools.cache(self._list)
        self._folded = functools.cache(self._fold)
        self._folder = functools.cache(self._correct)

    def locate(self, text: str) -> str:
        """Return a path as the file system spells it, with `/` between its folders.

        A path that exists as written keeps its names. Otherwise backslashes separate folders, and a name
        matches the one file that differs from it only in letter case or Unicode form.
        """
        folder, name = os.path.split(text)
        if name in self._names(folder):
            return with_slashes(text)
        return with_slashes(self._correct(unescape_formula(text).replace("\\", "/")))

    def _correct(self, text: str) -> str:
        folder, name = os.path.split(text)
        if not name:
            return text
        folder = self._folder(folder)
        if name not in self._names(folder):
            name = self._folded(folder).get(fold_name(name)) or name
        return os.path.join(folder, name)

    def _list(self, folder: str) -> frozenset[str]:
        try:
            return frozenset(os.listdir(self._root / folder))
        except OSError:
            return frozenset()

    def _fold(self, folder: str) -> dict[str, str]:
        """Map each normalized name to the actual name, or to an empty string if it is ambiguous."""
        actual_names: dict[str, str] = {}
        for name in self._names(folder):
            actual_names[fold_name(name)] = "" if fold_name(name) in actual_names else name
        return actual_names
