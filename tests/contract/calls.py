"""A request as a command line or as a Python call, in one of several spellings."""

import io
import re
import sys
from contextlib import redirect_stdout
from pathlib import Path
from typing import NamedTuple

from semraft.cli.main import run
from semraft.distributed import TrainingStopped
from semraft.storage.output_folder import EARLIER
from tests.contract.entries import ARGUMENT, ENTRIES
from tests.contract.workspace import content_of

SPELLINGS = {
    "relative": str,
    "home": lambda path: f"~/{path.as_posix()}",
    "detour": lambda path: f"{Path.cwd()}/pack/../{path.as_posix()}{'/' if path.is_dir() else ''}",
}
"""The ways to write a path. With `home`, the options also have underscores and equal signs."""


class Result(NamedTuple):
    code: int
    outcome: object


class Call(NamedTuple):
    command: str
    in_python: bool = False

    def __str__(self):
        return self.command.replace(" ", "-") + ("()" if self.in_python else "")

    @property
    def entry(self):
        return ENTRIES[self.command]

    def send(self, change=(), spelling="relative", request=None, reads_results=True):
        """Send the entry's request with some options changed. An error that a user should not see escapes."""
        request = request or self.entry.request | dict(change)
        spelled = {name: _spell(value, spelling) for name, value in request.items()}
        with redirect_stdout(io.StringIO()) as printed:
            code = self._call(spelled) if self.in_python else run(self._words(spelled, spelling == "home"))
        if not (self.entry.results and reads_results):
            path_or_port = r"(?m)^.*st: |\S+/classes\.csv|:\d+/"
            return Result(code, re.sub(path_or_port, "", printed.getvalue()))
        files = (
            file
            for pattern in self.entry.results
            for file in Path().glob(pattern)
            if EARLIER not in file.parts
        )
        return Result(code, {file: content_of(file) for file in files})

    def _call(self, request):
        arguments = [request.pop(ARGUMENT)] if ARGUMENT in request else []
        try:
            self.entry.function(*arguments, **request)
        except (ValueError, OSError, TrainingStopped) as error:
            print(error, file=sys.stderr)
            return 2
        return 0

    def _words(self, request, has_equal_signs):
        words = self.command.split()
        for name, value in request.items():
            values = [str(item) for item in as_tuple(value) if item is not True]
            if name == ARGUMENT:
                words += values
            elif has_equal_signs and len(values) == 1:
                words.append(f"--{name}={values[0]}")
            else:
                words += [f"--{name.replace('_', '-')}", *values]
        return words


def as_tuple(value):
    return value if isinstance(value, tuple) else (value,)


def _spell(value, spelling):
    if isinstance(value, tuple):
        return tuple(_spell(item, spelling) for item in value)
    return SPELLINGS[spelling](value) if isinstance(value, Path) else value
