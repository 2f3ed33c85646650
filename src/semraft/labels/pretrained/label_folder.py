"""The output folder of `semraft label`, which several inputs and several parts of a video may share."""

from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from semraft.labels.files.label_folders import INSTANCES_FOLDER
from semraft.storage.output_folder import InputDigests, OutputFolder
from semraft.system.notices import inform, option, warn


class LabelRequest(NamedTuple):
    """The digests of the input's paths, and of everything else that the labels of a frame depend on."""

    input: str
    settings: str


class LabelFolder(OutputFolder):
    """A folder that records which request has labeled each frame, and keeps the user's corrections.

    Args:
        sources: The digest of the image or the video that each frame comes from, by the frame's name.
        start: The `InputDigests.start` of the input.
    """

    def __init__(self, path: Path, request: LabelRequest, sources: Mapping[str, str], start: str) -> None:
        super().__init__(path)
        self._request = request
        self._sources = sources
        self._digests = InputDigests(set(sources.values()), start)

    def check(self, kinds: Sequence[str]) -> set[str]:
        """Check the files that the request will write into these subfolders.

        Returns:
            The names of the frames whose labels must stay, because the user has or may have corrected them.

        Raises:
            ValueError: A file is the user's or comes from another input, or one input would have labels from
                different settings.
        """
        files = {name_file(kind, name): name for name in self._sources for kind in kinds}
        present = [file for file in files if (self.path / file).exists()]
        for file in present:
            self.require_own(file)
        recorded = [file for file in present if file in self.lines]
        unchecked = [file for file in recorded if "frames" not in self.lines[file]]
        for file in recorded:
            self._require_same_origin(file, files[file])
        self._check_other_frames(files)
        if corrected := list(filter(self.is_corrected, recorded)):
            inform(
                f"keeping {len(corrected)} files that you have changed, such as {self.path / corrected[0]}"
            )
        if unchecked:
            warn(
                f"keeping {len(unchecked)} files of an earlier version, which did not record whether you "
                "corrected them: to label a frame again, delete its files, such as "
                f"{self.path / unchecked[0]}"
            )
        return {files[file] for file in (*corrected, *unchecked)}

    def _require_same_origin(self, file: str, name: str) -> None:
        if "frames" in self.lines[file]:
            origin = "" if self._digests.has_made(self.lines[file]) else "another input"
        else:
            is_same = self._request_of(name_file(INSTANCES_FOLDER, name)) == self._request
            origin = "" if is_same else "an earlier version with another input or other settings"
        if origin:
            raise ValueError(
                f"{self.path / file} is a result of {origin}: choose another {option('out')}, or delete the "
                "earlier labels"
            )

    def _check_other_frames(self, files: Collection[str]) -> None:
        """Raise a ValueError if the labels of the input's other frames come from other settings."""
        of_instances = (file for file in self.lines if file.startswith(f"{INSTANCES_FOLDER}/"))
        kept = sorted(file for file in of_instances if file not in files and (self.path / file).exists())
        for file in kept:
            if (earlier := self._request_of(file)).input == self._request.input and earlier != self._request:
                raise ValueError(
                    f"{self.path / file} was labeled with other settings or frames, and would stay among the "
                    f"new labels: delete the earlier labels, or choose another {option('out')}"
                )
        if kept:
            inform(f"{self.path} keeps the earlier labels of {len(kept)} other frames, such as {kept[0]}")

    def _request_of(self, file: str) -> LabelRequest:
        """Return the request that has written a file. The releases before 0.10.0 did not record it."""
        return LabelRequest(*(self.lines[file].get("labeled", ("", "")) if file in self.lines else ("", "")))

    def claim_frame(self, kind: str, name: str) -> Path:
        """Claim the file of a frame in one of the subfolders."""
        file = name_file(kind, name)
        frames = [self._sources[name]]
        return self.claim(
            file, {"file": file, "frames": frames, "start": self._digests.start, "labeled": self._request}
        )


def name_file(kind: str, name: str) -> str:
    """Return the file of a frame in a subfolder."""
    return f"{kind}/{name}.png"
