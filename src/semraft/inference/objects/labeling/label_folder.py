"""The output folder of `semraft label`, which several inputs and several parts of a video may share."""

from collections.abc import Collection
from pathlib import Path
from typing import NamedTuple, NotRequired

from semraft.inference.objects.readers.label_folders import INSTANCES_FOLDER
from semraft.storage.atomic import append_to, open_shared
from semraft.storage.output_folder import RECORD, OutputFolder, WrittenFile, read_record
from semraft.system.notices import option, warn


class LabelRequest(NamedTuple):
    """The digests of the input's paths, and of everything else that the labels of a frame depend on."""

    input: str
    settings: str


class _LabelFile(WrittenFile):
    labeled: NotRequired[tuple[str, str]]
    """The `LabelRequest`. Releases before 0.10.0 did not record it."""


class LabelFolder(OutputFolder):
    """A folder that records which request has labeled each frame."""

    def __init__(self, path: Path, request: LabelRequest) -> None:
        lines = read_record(path, _LabelFile)
        super().__init__(path, {line["file"] for line in lines})
        self._request = request
        self._earlier = {
            line["file"]: LabelRequest(*line.get("labeled", ("", "")))
            for line in lines
            if line["file"].startswith(f"{INSTANCES_FOLDER}/") and (path / line["file"]).exists()
        }

    def check(self, files: Collection[str]) -> None:
        """Check the files that the request will write, and warn of the labels of earlier requests.

        Raises:
            ValueError: A file is the user's, or one input would have labels from different settings.
        """
        for file in files:
            self.require_own(file)
        kept = sorted(self._earlier.keys() - files)
        for file in kept:
            if self._earlier[file].input == self._request.input and self._earlier[file] != self._request:
                raise ValueError(
                    f"{self.path / file} was labeled with other settings or frames, and would stay among the "
                    f"new labels: delete the earlier labels, or choose another {option('out')}"
                )
        if kept:
            warn(f"{self.path} keeps the earlier labels of {len(kept)} other frames, such as {kept[0]}")
        replaced = sorted(self._earlier.keys() & files)
        if others := [
            file for file in replaced if self._earlier[file].input not in ("", self._request.input)
        ]:
            warn(f"{len(others)} labels of another input are replaced, such as {self.path / others[0]}")

    def record_request(self, file: str) -> None:
        """Record that this request has written a file of instances."""
        if self._earlier.get(file) != self._request:
            with open_shared(self.path / RECORD) as record:
                append_to(record, _LabelFile(file=file, labeled=self._request))
