"""The output folder of `semraft label`, which several inputs and several parts of a video may share."""

from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from semraft.data.objects.files.label_folders import INSTANCES_FOLDER
from semraft.storage.identity import Identity, find_differences
from semraft.storage.output_folder import CHANGED, OutputFolder, move_aside, name_unused_subfolder
from semraft.storage.output_record import describe_file, describe_frames, identity_of
from semraft.system.notices import inform, switch, warn


class LabelRequest(NamedTuple):
    """The digests of the input's paths, and of everything else that the labels of a frame depend on."""

    input: str
    settings: str


class LabelFolder(OutputFolder):
    """A folder that records which request has labeled each frame, and keeps the user's corrections.

    Args:
        sources: The digest of the image or the video that each frame comes from, by the frame's name.
        options: The models and the options that find the objects.
    """

    def __init__(
        self,
        path: Path,
        request: LabelRequest,
        sources: Mapping[str, str],
        options: dict[str, str],
        overwrite: bool,
    ) -> None:
        super().__init__(path, overwrite, ("classes/", f"{INSTANCES_FOLDER}/", "frames/"))
        self._request = request
        self._sources = sources
        self._identity = Identity(request=options)
        self._wanted_files = Identity(data={request.input: list(sources.values())}, request=options)

    def check(self, kinds: Sequence[str]) -> set[str]:
        """Check the files that the request will write into these subfolders.

        Returns:
            The names of the frames whose labels must stay, because the user has or may have corrected them.

        Raises:
            ValueError: A file is the user's or comes from another input, or one input would have labels from
                different settings.
        """
        files = {name_file(kind, name): name for name in self._sources for kind in kinds}
        obstacles = {file: self.describe_obstacle(file) for file in files}
        if self.overwrite:
            self._check_other_frames(files, kinds)
            return set()
        recorded = [file for file in files if file in self.lines and (self.path / file).exists()]
        unchecked = [file for file in recorded if "frames" not in self.lines[file]]
        outdated = []
        for file in (file for file in recorded if file not in unchecked):
            line = self.lines[file]
            has_same_settings = self._request_of(file).settings == self._request.settings
            made = identity_of(line, self._identity if has_same_settings else None)
            for difference in find_differences(made, self._wanted_files)[:1]:
                if difference.is_other_request or obstacles[file]:  # Its corrections must not be used.
                    obstacles[file] = f"is a result of {difference.text}"
                outdated.append(file)
        for file in unchecked:
            if self._request_of(name_file(INSTANCES_FOLDER, files[file])) != self._request:
                obstacles[file] = "is a result of an earlier version with another input or other settings"
        for file, obstacle in obstacles.items():
            if obstacle not in ("", CHANGED):
                raise self.refusal(file, obstacle)
        self._check_other_frames(files, kinds)
        if outdated:
            folder = move_aside(self.path, outdated, name_unused_subfolder(self.path))
            inform(f"moved {len(outdated)} files that came from other frames or settings to {folder}")
        if corrected := [file for file in recorded if obstacles[file]]:
            inform(
                f"keeping {len(corrected)} files that you have changed, such as {self.path / corrected[0]} "
                f"({switch('overwrite')} replaces them)"
            )
        if unchecked:
            warn(
                f"keeping {len(unchecked)} files of an earlier version, which did not record whether you "
                f"corrected them, such as {self.path / unchecked[0]}: {switch('overwrite')} labels them again"
            )
        return {files[file] for file in (*corrected, *unchecked)}

    def _check_other_frames(self, files: Collection[str], kinds: Sequence[str]) -> None:
        """Refuse, or move aside, the labels that the input's other frames have from other settings."""
        of_instances = (file for file in self.lines if file.startswith(f"{INSTANCES_FOLDER}/"))
        kept = sorted(file for file in of_instances if file not in files and (self.path / file).exists())
        requests = {file: self._request_of(file) for file in kept}
        stale = [file for file in kept if requests[file].input == self._request.input]
        stale = [file for file in stale if requests[file] != self._request]
        if stale and not self.overwrite:
            reason = "was labeled with other settings or frames, and would stay among the new labels"
            raise self.refusal(stale[0], reason)
        if stale:
            names = [kind + file.removeprefix(INSTANCES_FOLDER) for file in stale for kind in kinds]
            folder = move_aside(self.path, [name for name in names if (self.path / name).exists()])
            inform(f"moved the labels of {len(stale)} frames with other settings to {folder}")
        kept = sorted(set(kept) - set(stale))
        if kept:
            inform(f"{self.path} keeps the earlier labels of {len(kept)} other frames, such as {kept[0]}")

    def _request_of(self, file: str) -> LabelRequest:
        """Return the request that has written a file. The releases before 0.10.0 did not record it."""
        return LabelRequest(*(self.lines[file].get("labeled", ("", "")) if file in self.lines else ("", "")))

    def claim_frame(self, kind: str, name: str) -> Path:
        """Claim the file of a frame in one of the subfolders."""
        file = name_file(kind, name)
        line = describe_frames(file, self._wanted_files.data, [self._sources[name]])
        line |= describe_file(file, self._identity)
        return self.claim(file, line | {"labeled": self._request})


def name_file(kind: str, name: str) -> str:
    """Return the file of a frame in a subfolder."""
    return f"{kind}/{name}.png"
