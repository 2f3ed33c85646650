"""Matching of the files and frame numbers of a source to the frames of an input.

Labels that are off by one frame make the flow worse without any sign. Only the whole set of names shows where
the numbers start, so all frames are matched at once.
"""

import os
import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from semraft.config.formats import FORMATS
from semraft.data.frames.folders import LABEL_WORDS
from semraft.data.frames.sequences import DECIMAL, order_by_decimals
from semraft.data.objects.files.label_files import LabelFiles
from semraft.data.objects.files.numbering import DIGITS, FrameSequence, Match, match_numbers
from semraft.sample.instances import Size
from semraft.storage.paths import absolute_path
from semraft.system.notices import join_some, option, warn

_EXPORT_MARKS = re.compile(
    r"_(jpe?g|png)\.rf\.\w+$|\.(jpe?g|png)$|(?<![^/])(?!20\d\d[01]\d[0-3]\d)[0-9a-f]{8}-(?![0-9a-f]{8})"
)
"""Matches the tags that Roboflow, Label Studio and other tools add to a frame's name, but not a date."""
NAMING_FOLDERS = 3
"""The name of a drive is expected among this many folders above its frames."""
FrameKey = int | Path
"""The number of a frame in its video, or the path of its image."""


@dataclass(frozen=True)
class InputFrames:
    """The frames of one input."""

    all: Sequence[FrameKey]
    """Every frame, in order."""
    used: Sequence[FrameKey]
    """The frames whose objects are needed."""
    size: Size | None
    """The height and width of one of the frames, if known."""
    video: Path | None = None

    @classmethod
    def of_video(
        cls, path: Path, count: int, size: Size | None, used: Sequence[int] | None = None
    ) -> InputFrames:
        """Describe a video of `count` frames. By default all but the last are used."""
        return cls(range(count), range(count - 1) if used is None else used, size, path)

    @classmethod
    def of_images(
        cls, paths: Iterable[Path], size: Size | None, used: Iterable[Path] | None = None
    ) -> InputFrames:
        """Describe image files. By default all are used."""
        every = list(paths)
        return cls(every, every if used is None else list(used), size)

    def drive_of(self, frame: FrameKey) -> Path:
        """Return the folder of a frame, or its video without the extension."""
        return Path(str(frame)).parent if self.video is None else self.video.with_suffix("")


class LabelNames(NamedTuple):
    """The names of a source's labels: relative paths without an extension."""

    names: Sequence[str]
    are_rows: bool = False
    """Whether they are the frames of tables, so that each name ends in a frame number."""
    first_number: int | None = None
    """The number of the first frame, if their format defines it."""
    are_exact: bool = False
    """Whether semraft wrote them, so that they have exactly the names of their frames."""
    own_tables: dict[str, dict[str, str]] | None = None
    """For each table that semraft wrote, the label of each frame by the frame's name."""


def match_frames(
    frames: InputFrames, labels: LabelNames, start: int | None = None, step: int | None = None
) -> Match:
    """Find the labels of each frame. A frame has several if each object has its own file.

    Args:
        start: The number that the labels give to the first frame, if the user has stated it.
        step: The number of frames from one label to the next, if the user has stated it.

    Raises:
        ValueError: The labels fit the frames in several ways.
    """
    paths = {frame: _path_of(frames, frame) for frame in frames.used}
    is_stated = start is not None or step is not None
    if not is_stated and (named := _match_named_rows(frames, paths, labels)):
        return Match(named, "by name")
    groups = _group_by_frame(labels, list(paths.values()))
    sequences = [] if labels.are_exact and not is_stated else _sequences(frames, labels)
    numbering = labels.are_rows, labels.first_number, start, step
    match = None
    if len(sequences) == 1 and (frames.video or len(sequences[0].frames) >= len(frames.all)):
        match = match_numbers(sequences[0], list(groups), *numbering)
    if match is None:
        frame_labels = _match_names(paths, groups, labels.are_exact)
        # A sequence that has a folder of labels to itself may be numbered differently there.
        homes = [
            {os.path.dirname(frame_labels[key][0]) for key in sequence.frames.values() if key in frame_labels}
            for sequence in sequences
        ]
        users, in_folder = Counter(folder for home in homes for folder in home), defaultdict(list)
        for name in groups:
            in_folder[os.path.dirname(name)].append(name)
        skipped = frozenset[FrameKey]()
        is_numbered = False
        for sequence, home in zip(sequences, homes, strict=True):
            has_label_folder = (
                len(home) == 1 and min(home) and users[min(home)] == 1 and len(sequence.frames) > 2
            )
            if has_label_folder and (numbered := match_numbers(sequence, in_folder[min(home)], *numbering)):
                is_numbered = True
                skipped |= numbered.skipped
                frame_labels |= {frame: numbered.labels.get(frame, []) for frame in sequence.frames.values()}
        match = Match(frame_labels, "by name", skipped)
        for setting, value in (("objects_start", start), ("objects_step", step)):
            if value is not None and not is_numbered:
                warn(
                    f"{option(setting)} has no effect, because the labels are matched by name: number the "
                    "frames, and give each sequence a folder of labels"
                )
    chosen = {
        frame: [name for group in match.labels.get(frame, ()) for name in groups[group]] for frame in paths
    }
    if start is None and (names := next(filter(None, match.labels.values()), None)):
        _reject_other_drive(frames.video, sequences, names[0])
    labeled = {frame: names for frame, names in chosen.items() if names}
    return match._replace(labels=labeled, fits_input=any(match.labels.values()))


def drive_of_table(stem: str) -> str:
    """Return the name of the drive after which semraft or the user has named a table."""
    return stem.removesuffix(Path(FORMATS["objects"].ending).stem)


def find_named_labels(frames: InputFrames, names: Iterable[str]) -> dict[Path, frozenset[str]]:
    """Return the label files that are named after each drive in use. `names` have no extensions."""
    by_part = defaultdict(set)
    for name in names:
        for part in (*name.split("/"), drive_of_table(os.path.basename(name))):
            by_part[part].add(name)
    by_drive = dict.fromkeys(map(frames.drive_of, frames.used), frozenset[str]())
    for drive in by_drive:
        for part in reversed(absolute_path(drive).parts[-NAMING_FOLDERS:]):
            by_drive[drive] = (by_drive[drive] & by_part[part]) or by_drive[drive] or frozenset(by_part[part])
    return by_drive


def _match_named_rows(
    frames: InputFrames, paths: dict[FrameKey, str], labels: LabelNames
) -> dict[FrameKey, list[str]]:
    """Match each drive's frames by name to the rows of its tables from semraft, unless tables compete."""
    if not labels.own_tables:
        return {}
    tables_by_drive = find_named_labels(frames, labels.own_tables)
    if not any(tables_by_drive.values()):
        tables_by_drive = dict.fromkeys(tables_by_drive, frozenset(labels.own_tables))
    elif lacking := [drive for drive, tables in tables_by_drive.items() if not tables]:
        warn(f"no table from semraft is named after {join_some(lacking, 3)}, whose frames get no objects")
    users = defaultdict[frozenset[str], dict[FrameKey, str]](dict)
    for frame, path in paths.items():
        users[tables_by_drive[frames.drive_of(frame)]][frame] = path
    frame_labels = {}
    for tables, frame_paths in users.items():
        for rows in (labels.own_tables[table] for table in tables):
            for frame, (name,) in _match_names(frame_paths, rows, exact=True).items():
                if frame in frame_labels:
                    return {}
                frame_labels[frame] = [rows[name]]
    if frame_labels and frames.video is None:  # Only a video's frames carry the name of their drive.
        _reject_other_drive(None, _sequences(frames, labels), min(frame_labels.values())[0])
    return frame_labels


def _match_names(paths: dict[FrameKey, str], names: Iterable[str], exact: bool) -> dict[FrameKey, list[str]]:
    files = LabelFiles([Path(f"{name}.png") for name in names], exact, paths.values())
    return {frame: [file.as_posix()[:-4]] for frame, path in paths.items() if (file := files.of(path))}


def _reject_other_drive(video: Path | None, sequences: list[FrameSequence], label: str) -> None:
    """Raise a ValueError if a label is named after another drive.

    Another drive is a video or a folder of frames beside this one, or has its name with other numbers.
    """

    def find_name(pattern: str) -> re.Match[str] | None:
        return re.search(rf"(?<![^/]){pattern}(?=[\W_])", label)

    others = []
    if video is not None:
        beside = sorted(video.parent.glob(f"*{video.suffix}"))
        others = [(video.name, other.name) for other in beside if find_name(re.escape(other.stem))]
        if find_name(re.escape(video.stem)):
            # `city_night_7` also begins with `city`, but `city_7` is a frame of it.
            longer = re.compile(rf"{re.escape(video.stem)}[\W_]+[^\W\d_].*\.")
            if not (others := [(drive, name) for drive, name in others if longer.match(name)]):
                return
    elif len(sequences) == 1:
        others = _find_neighbors(sequences[0], label)
    folders = sequences[0].folders if len(sequences) == 1 else []
    for drive in folders[-NAMING_FOLDERS:]:
        pattern = r"\d+".join(map(re.escape, DIGITS.split(drive)[::2]))
        if drive.isdigit():  # Frames and objects are numbered too, so only a folder of this width counts.
            pattern = rf"\d{{{len(drive)}}}(?=/)"
        if (name_match := find_name(pattern)) and name_match[0] not in folders:
            others.append((drive, name_match[0]))
    if others:
        drive, name = others[0]
        raise ValueError(
            f"labels such as {label} are named after {name}, and not after {drive}: pass labels of its own. "
            f"If both show the same frames, state the number of the first as {option('objects_start')}"
        )


def _find_neighbors(sequence: FrameSequence, label: str) -> list[tuple[str, str]]:
    """Return each folder of a sequence with the folder of a label, if that also has frames of these names."""
    frame = absolute_path(Path(str(sequence.frames[min(sequence.frames)])))
    names = list(map(drive_of_table, label.split("/")[:-1]))
    return [
        (folder.name, name)
        for folder in frame.parents[:NAMING_FOLDERS]
        for name in names
        if folder.name not in names
        and not LABEL_WORDS.search(name)
        and os.path.exists(folder.parent / name / frame.relative_to(folder))
    ]


def _path_of(frames: InputFrames, frame: FrameKey) -> str:
    """Return the absolute path of a frame without its extension. A video's frames are named as in outputs."""
    if frames.video is None:
        return os.path.splitext(os.path.abspath(str(frame)))[0]
    return f"{os.path.splitext(os.path.abspath(frames.video))[0]}_{frame:06d}"


def _group_by_frame(labels: LabelNames, paths: Sequence[str]) -> dict[str, list[str]]:
    """Group the labels by frame name, without export tags. A folder named after a frame is one group."""
    folders = {part for path in paths for part in path.split(os.sep)[:-1]}
    stems = set(map(os.path.basename, paths))
    is_marked = any(map(_EXPORT_MARKS.search, stems))

    def remove_tag(tag: re.Match[str]) -> str:
        """Remove a tag, unless it only looks like one and begins the name of a folder of frames."""
        return tag[0] if tag.string[tag.start() :].partition("/")[0] in folders else ""

    groups = defaultdict(list)
    for name in labels.names:
        folder, stem = os.path.split(name)
        last = os.path.basename(folder)
        is_frame = last in stems or (last.isdigit() and len(last) > max(len(stem), 4))
        if is_frame and last not in folders and not labels.are_rows:
            groups[folder].append(name)
        else:
            groups[name if is_marked else _EXPORT_MARKS.sub(remove_tag, name)].append(name)
    return groups


def _sequences(frames: InputFrames, labels: LabelNames) -> list[FrameSequence]:
    """Split the frames into sequences by the last number that varies in their names."""
    if frames.video is not None:
        folders = [*absolute_path(frames.video).parent.parts, frames.video.stem]
        return [FrameSequence(folders, frames.video.stem, dict(enumerate(frames.all)), set())]
    paths = [Path(str(frame)) for frame in frames.all]
    if len(paths) == 2 and paths[0].parent.is_dir():  # The neighbors of two images show their position.
        paths += sorted(set(paths[0].parent.glob(f"*{paths[0].suffix}")) - set(paths))
    series = defaultdict(list)
    for path in paths:
        pieces = DIGITS.split(path.stem)
        series[path.parent, *pieces[::2]].append((pieces, path))
    sequences: dict[tuple[Path | str, str, str], FrameSequence] = {}
    for (folder, *texts), members in series.items():
        columns = range(1, 2 * len(texts) - 1, 2)
        varying = [at for at in columns if any(pieces[at] != members[0][0][at] for pieces, _ in members)]
        for at in (varying or columns)[-1:]:
            for pieces, path in members:
                key = folder, "".join(pieces[:at]), "".join(pieces[at + 1 :])
                if key not in sequences:
                    sequences[key] = FrameSequence(os.path.abspath(folder).split(os.sep), key[1], {}, set())
                sequences[key].frames[int(pieces[at])] = path
                sequences[key].digits.add(pieces[at])
    orders = [
        [sequence.frames[number] for number in sorted(sequence.frames)] for sequence in sequences.values()
    ]
    if (timed := order_by_decimals(paths)) and orders != [timed]:
        # The digits after a point do not number the frames. Labels have their names, or count as in a video.
        if not labels.are_rows and any(DECIMAL.search(name) for name in labels.names):
            return []
        folders = os.path.abspath(timed[0].parent).split(os.sep)
        return [FrameSequence(folders, "", dict(enumerate(timed)), set())]
    used = set(frames.used)
    return [sequence for sequence in sequences.values() if not used.isdisjoint(sequence.frames.values())]
