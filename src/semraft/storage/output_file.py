"""An output that is one file, which the record of its folder protects."""

import os
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Literal, NamedTuple

from semraft.storage.atomic import follow_link, is_device, trial_folder
from semraft.storage.checksums import content_checksum
from semraft.storage.identity import Identity, identify_inputs, state_request
from semraft.storage.output_folder import AN_INPUT, OutputFolder, read_stamp
from semraft.storage.output_places import require_output_folder, require_writable_folder, suggest_writable
from semraft.storage.output_record import describe_file
from semraft.storage.output_tree import setting_aside
from semraft.storage.own_code import Edits
from semraft.storage.paths import PathName, absolute_path, is_same_path
from semraft.storage.protected import describe_protected
from semraft.storage.shipped import hugging_face
from semraft.system.files import as_only_writer
from semraft.system.notices import switch, warn

Kind = Literal["camera", "data", "graph", "image", "overlay", "report", "scores", "submission", "weights"]
"""What an output file holds. Without `overwrite`, it replaces only a file of its own kind."""


class OutputFile(NamedTuple):
    """A file to write in any format. A command calls `check` before its work, and writes inside `writing`."""

    path: Path
    kind: Kind
    overwrite: bool = False
    identity: Identity | None = None
    """What makes the result. An early `check` may not know it yet."""
    revision: int | None = None
    """The revision of the method, if the result of another one is kept."""
    argument: str = "out"
    """The argument that chooses the file, or an empty string for a positional one."""
    replaces_others: bool = False
    """Whether to replace the unchanged result of another request or revision."""

    def check(self, *read: object, creates_folder: bool = False) -> None:
        """Raise a ValueError if the file cannot or must not be written. Nothing is created.

        Args:
            read: What the request reads. Values that name no file or folder are ignored.
            creates_folder: Whether the writer creates the folder of the file.
        """
        path = self.path
        if path.is_dir():
            raise ValueError(f"{path} is a folder, but the output is a file: add a file name")
        if is_device(path):
            return
        path = follow_link(path)
        require_folder = require_output_folder if creates_folder else require_writable_folder
        require_folder(path.parent, self.argument)
        if not path.exists():
            return
        if not os.access(path, os.W_OK):
            raise ValueError(f"{path} is read-only: {suggest_writable(self.argument)}")
        folder = self._open_folder()
        if _is_input(path, read):
            raise folder.final_refusal(path.name, AN_INPUT)
        for place in (absolute_path(self.path), self.path.parent.resolve() / self.path.name, path.resolve()):
            if description := describe_protected(place):
                raise folder.final_refusal(path.name, description)
        if not self.overwrite and (obstacle := self.describe_obstacle()):
            raise folder.refusal(path.name, obstacle)

    def describe_obstacle(self) -> str:
        """Return why the file is not an unchanged result of this request, or else an empty string."""
        origin = (None, None) if self.replaces_others else (self.identity, self.revision)
        return self._open_folder().describe_obstacle(follow_link(self.path).name, self.kind, *origin)

    @contextmanager
    def writing(self) -> Iterator[Path]:
        """Yield the path, to which the block writes atomically, and record the file afterwards.

        An earlier result of this request is kept in `EARLIER` if its code or its inputs have changed since.

        Raises:
            ValueError: The user or another command has written the file since `check`.
        """
        if is_device(self.path):
            yield self.path
            return
        path = follow_link(self.path)
        if not os.access(path.parent, os.W_OK) or not path.parent.is_dir():
            self.check(creates_folder=True)
        with trial_folder(path.parent), as_only_writer(path):
            self.check(creates_folder=True)
            folder = self._open_folder()
            folder.keep_if_unproven(path.name, self.kind)
            change = (
                "" if self.replaces_others else folder.describe_change(path.name, self.kind, self.identity)
            )
            # `atomic_write` follows a link only while its target is missing.
            names = [path.name] if path.exists() and (change or path != self.path) else []
            with setting_aside(path.parent, names, is_kept=False, change=change):
                stamp = read_stamp(path)
                try:
                    yield self.path
                finally:  # A signal may arrive just after the file was replaced.
                    if read_stamp(path) not in (stamp, ()):
                        self._record(folder, path.name)

    def _open_folder(self) -> OutputFolder:
        path = follow_link(self.path)
        return OutputFolder(path.parent, self.overwrite, [path.name], self.argument)

    def _record(self, folder: OutputFolder, file: str) -> None:
        line = describe_file(file, self.identity or Identity())
        if self.revision is not None:
            line["revision"] = self.revision
        try:
            folder.add(line | {"kind": self.kind, "checksum": content_checksum(self.path)})
        except PermissionError as error:  # In a shared folder, the record may belong to another user.
            warn(f"{error.strerror}, so replacing {self.path} will need {switch('overwrite')}")


def open_output(
    path: Path,
    kind: Kind,
    inputs: Collection[PathName],
    overwrite: bool,
    argument: str = "out",
    options: Mapping[str, object] | None = None,
    code: Edits | None = None,
    contents: Iterable[PathName] = (),
) -> OutputFile:
    """Return a checked output whose inputs are files, runs, folders or plain names.

    Args:
        options: All arguments that change the result, by their names.
        code: The result of `present_code`, if the command runs a network.
        contents: What the command reads in the folders among its inputs.
    """
    read = identify_inputs(inputs, path, are_weights=kind != "report", contents=contents)
    weights, data = (read, {}) if kind in ("weights", "graph") else ({}, read)
    identity = Identity(edits=code or {}, weights=weights, data=data, request=state_request(options or {}))
    output = OutputFile(path, kind, overwrite, identity, argument=argument)
    output.check(*inputs)
    return output


def _is_input(path: Path, read: Iterable[object]) -> bool:
    inputs = {Path(name) for name in read if isinstance(name, str | os.PathLike) and name}
    for folder in list(filter(os.path.isdir, inputs)):  # A folder may stand for the weights in it.
        weights = hugging_face.file_in(folder)
        inputs.update([weights, folder / "config.json"] if weights else [folder / "last.pt"])
    return any(is_same_path(file, path) for file in inputs)
