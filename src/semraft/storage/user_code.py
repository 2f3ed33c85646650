"""Error reporting for user code: exceptions with their source line, and missing or changed plugins."""

import ast
import inspect
import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path, PurePosixPath, PureWindowsPath
from traceback import extract_tb
from typing import NamedTuple, NotRequired, TypedDict

from semraft.storage.code_digests import code_digest, entry_digest, entry_statements, parse_source
from semraft.storage.hashes import digest_name, file_sha256
from semraft.storage.own_code import read_released
from semraft.system import notices
from semraft.system.full_memory import is_out_of_memory
from semraft.system.notices import option
from semraft.system.quoting import shell_command

KINDS = {"TERMS": "loss term", "DATASETS": "dataset", "ARCHITECTURES": "architecture"}
"""The dicts that a plugin may define, and what their entries are called."""
OWN_FILE = "."
"""The name of a plugin's own file among its neighbors, so that renaming the file changes nothing."""


class PluginError(ValueError):
    """A user's code failed or returned a wrong value. The message starts with its file and line."""


class PluginRecord(TypedDict):
    """A plugin as environment.json and checkpoints record it."""

    name: str
    """The value of `--plugin` that imported it."""
    sha256: str
    parts: list[str]
    """The parts that the run uses, such as "loss term mine" or "architecture mynet"."""
    code: NotRequired[dict[str, str]]
    """The digest of the statements of OWN_FILE and of each neighbor, by its path from the plugin's folder."""
    part_code: NotRequired[dict[str, str]]
    """For each part of the plugin, the digest of the statements of OWN_FILE that it may depend on."""
    names: NotRequired[list[str]]
    """The definitions and loss terms of semraft that its `parts` may use."""


def with_code(plugin: PluginRecord, sources: Mapping[str, bytes], all_parts: Iterable[str]) -> PluginRecord:
    """Describe the files of a plugin in its record, except for the neighbors that only other parts import."""
    own = sources.get(OWN_FILE, b"")
    entries = {
        part: (own, tuple(KINDS), table, part.removeprefix(f"{kind} "))
        for part in (*all_parts, *plugin["parts"])
        for table, kind in KINDS.items()
        if part.startswith(f"{kind} ")
    }
    whole = parse_source(own).body
    used = [statement for part in plugin["parts"] for statement in entry_statements(*entries[part])]
    words, files = _follow_words(used or whole, sources)
    of_others = _follow_words(whole, sources)[1] - files
    parts = (names for file, names in read_released().items() if file.startswith(("models", "ops", "losses")))
    known = {name.removeprefix("TERMS.") for names in parts for name in names}
    return plugin | {
        "code": {file: code_digest(source) for file, source in sources.items() if file not in of_others},
        "part_code": {part: entry_digest(*entry) for part, entry in entries.items() if own},
        "names": sorted(words & known),
    }


def _follow_words(statements: list[ast.stmt], sources: Mapping[str, bytes]) -> tuple[set[str], set[str]]:
    """Return the words of some code and of the files that it names, however indirectly, and these files."""
    words: set[str] = set()
    files: set[str] = set()
    while statements:
        text = "\n".join(map(ast.unparse, statements))
        words.update(re.findall(r"\w+", text), re.findall(r"[\w-]+", text))
        paths = {file: PurePosixPath(file) for file in sources.keys() - files - {OWN_FILE}}
        named = {file for file, path in paths.items() if words & {path.stem, *path.parts[:-1]}}
        files |= named
        statements = [statement for file in named for statement in parse_source(sources[file]).body]
    return words, files


def read_again(plugin: PluginRecord, file: Path) -> PluginRecord:
    """Return the record that a plugin has now if it lies in `file`. A missing file counts as unchanged."""
    if not file.is_file():
        return plugin
    paths = {name: file.parent / name for name in plugin.get("code", {})} | {OWN_FILE: file}
    sources = {name: path.read_bytes() for name, path in paths.items() if path.is_file()}
    if "code" not in plugin and file.name != "__init__.py":  # Up to 0.10.0, only the text was recorded.
        plugin = plugin | {"sha256": file_sha256(file)}
    return with_code(plugin, sources, plugin.get("part_code", {}))


def changed_files(plugin: PluginRecord, other: PluginRecord) -> list[str]:
    """Name the files whose code differs between two versions of a plugin.

    A file that only one version imports does not count, because the file that imports it differs too.
    """
    code, other_code = plugin.get("code", {}), other.get("code", {})
    digests = {digest_name(file): digest for file, digest in other_code.items()}  # As in converted weights.
    files = [file for file, digest in code.items() if digests.get(digest_name(file), digest) != digest]
    if not (code and other_code) and plugin["sha256"] != other["sha256"]:
        files = [OWN_FILE]
    if OWN_FILE in files and _has_same_parts(plugin, other):
        files.remove(OWN_FILE)
    return [_printable(PureWindowsPath(plugin["name"]).name if file == OWN_FILE else file) for file in files]


def _has_same_parts(plugin: PluginRecord, other: PluginRecord) -> bool:
    """Return whether an edit has spared the parts that both records use, or else one of their own parts."""
    digests, other_digests = plugin.get("part_code", {}), other.get("part_code", {})
    same = {part for part, digest in digests.items() if other_digests.get(part) == digest}
    if shared := set(plugin["parts"]) & set(other["parts"]):
        return shared <= same
    return set(plugin["parts"]) <= same or set(other["parts"]) <= same


def plugin_options(plugins: Sequence[PluginRecord]) -> list[str]:
    """Return the options that pass these plugins to a command. Of several versions the last one is used."""
    latest = {part: plugin["name"] for plugin in plugins for part in plugin["parts"]}
    return [word for name in dict.fromkeys(latest.values()) for word in ("--plugin", _printable(name))]


def describe_missing(kind: str, name: str, recorded: Sequence[PluginRecord], known: Sequence[str]) -> str:
    """Return the error message for an unknown component, naming the recorded `--plugin` if there is one."""
    for plugin in reversed(recorded):
        if f"{kind} {name}" in plugin["parts"]:
            # The record is untrusted input: keep it on one line and free of terminal codes.
            file = _printable(plugin["name"])
            argument = option("plugins", shell_command(file) if notices.is_command_line else [file])
            return (
                f"{kind} {name!r} comes from a plugin, which is imported only on request: pass {argument} "
                f"(sha256 {_printable(plugin['sha256'][:12])}) if you trust that code"
            )
    return f"unknown {kind} {name!r}: choose from {', '.join(known)}, or define it with {option('plugins')}"


def _printable(text: str) -> str:
    return "".join(character if character.isprintable() else "?" for character in text)


class CodeLocation(NamedTuple):
    """A file and a line in it. The line is 0 if it is unknown."""

    file: str
    line: int = 0

    def __str__(self) -> str:
        return f"{self.file}:{self.line}" if self.line else self.file


def locate(function: object, fallback: CodeLocation | None = None) -> CodeLocation:
    """Return where a function is defined, or `fallback` for a callable without Python code."""
    function = getattr(function, "func", function)  # Look inside a functools.partial.
    code = getattr(inspect.unwrap(function) if callable(function) else None, "__code__", None)
    if code is None:
        return fallback or CodeLocation(getattr(function, "__qualname__", type(function).__qualname__))
    return CodeLocation(code.co_filename, code.co_firstlineno)


@contextmanager
def report_errors(
    where: CodeLocation, subject: str, passes: tuple[type[Exception], ...] = (), plugin_file: str = ""
) -> Iterator[None]:
    """Convert an exception in a user's code to a PluginError with the file and line that raised it.

    Args:
        where: The definition of the code that is called. It is reported if the traceback has no better line.
        subject: The subject of the message, for example "loss term 'mine'".
        passes: Exception types that the caller handles. They are not converted.
        plugin_file: A second user file whose lines may be reported.
    """
    try:
        yield
    except Exception as error:
        if is_out_of_memory(error) or isinstance(error, (PluginError, *passes)):
            raise
        message = error.msg if isinstance(error, SyntaxError) else " ".join(str(error).split())
        cause = f"{type(error).__name__}: {message}" if message else type(error).__name__
        line = _failing_line(error, {where.file, plugin_file}) or where
        raise PluginError(f"{line}: {subject} failed: {cause}") from error


def _failing_line(error: Exception, files: set[str]) -> CodeLocation | None:
    """Find the innermost line of a traceback that is in one of `files`."""
    if isinstance(error, SyntaxError) and error.filename and os.path.exists(error.filename):
        return CodeLocation(error.filename, error.lineno or 0)
    frames = [frame for frame in extract_tb(error.__traceback__) if frame.filename in files]
    return CodeLocation(frames[-1].filename, frames[-1].lineno or 0) if frames else None
