"""The description of a folder, as tables for the `files` dataset and as text for the terminal."""

import re
from collections import Counter
from collections.abc import Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from semraft.data.datasets.own_files import CLASSES_FILE
from semraft.data.datasets.pair_table import COLUMNS, FILES, TABLES
from semraft.data.describe.label_set import LabelSet, with_progress
from semraft.data.files.locate import protect_path
from semraft.data.files.pictures import encode_palette
from semraft.data.labels.class_table import write_classes
from semraft.data.labels.converted import CONVERTED, SOURCES, converted_path, record_sources
from semraft.data.labels.label_images import ClassGuess, Sure
from semraft.ops.class_lists import palette_of, with_distinct_colors
from semraft.sample import IGNORE_LABEL, NamedClass
from semraft.storage.atomic import errors_with_path, write_text
from semraft.storage.identity import Identity, identify_inputs
from semraft.storage.output_folder import OutputFolder
from semraft.storage.output_tree import writing_tree
from semraft.storage.paths import relative_path
from semraft.storage.spreadsheet import format_csv
from semraft.system.notices import limit_lines
from semraft.system.quoting import shell_command

MIN_CROP_PX = 64
"""The smallest side of a training crop."""
MAX_UNUSED = 10


class Guess(NamedTuple):
    """One finding about a folder: its subject, what was found, how certain it is, and the evidence."""

    about: str
    found: str
    sure: Sure
    why: str


@dataclass(kw_only=True)
class Description:
    """A draft of the table of pairs and the class table for a folder."""

    folder: Path
    files: int
    rows: list[dict[str, str]]
    """The cells of each pair by column. Paths are relative to the folder, except for converted labels."""
    classes: ClassGuess | None
    guesses: list[Guess]
    unused: list[str]
    """One line for each group of files that is not in the table, with the reason."""
    has_unfit_flow: bool = False
    """Whether the folder has flow, but none in the size of the frames."""
    crop: tuple[int, int]
    """Height and width of the largest suitable training crop, in pixels."""
    labels: LabelSet | None = None
    has_unusable_labels: bool = False
    """Whether the folder has labels, but only in a form that cannot be read."""
    has_unread_flow: bool = False
    """Whether the folder has flow, but only in a format that must be converted."""
    has_unstated_zeros: bool = False


def writing_tables(folder: Path, out: Path, overwrite: bool) -> AbstractContextManager[None]:
    """Return the context in which the tables and the masks of a folder replace earlier ones in `out`."""
    entries = "|".join(map(re.escape, (*TABLES, CLASSES_FILE, CONVERTED)))
    output = OutputFolder(out, overwrite)
    # Release 0.20.0 and a killed command leave masks that the record does not list.
    unproven = [CONVERTED] if (out / SOURCES).exists() and SOURCES.as_posix() not in output.lines else []
    identity = Identity(data=identify_inputs([folder], out / TABLES[0]))
    return writing_tree(output, entries, "tables", identity, unproven)


def write(description: Description, out: Path) -> list[Path]:
    """Write the table of pairs, the class table and any converted labels. Return the paths of the tables."""
    is_converted = False
    if description.labels and description.labels.conversions:
        _write_converted(description.folder, description.labels, out)
        is_converted = True

    def cell(column: str, text: str) -> str | float:
        if text and column in FILES and not (is_converted and column.startswith("labels")):
            return protect_path(relative_path(description.folder / text, out))
        return float(text) if text and column.startswith("scale_") else protect_path(text)

    used = [name for name in COLUMNS if any(name in row for row in description.rows)]
    rows = ([cell(name, row.get(name, "")) for name in used] for row in description.rows)
    write_text(out / TABLES[0], format_csv([used, *rows]))
    if (classes := description.classes) is None:
        return [out / TABLES[0]]
    write_classes(out / CLASSES_FILE, classes.classes, classes.by_color, classes.unsure, classes.channel)
    return [out / TABLES[0], out / CLASSES_FILE]


def _write_converted(folder: Path, labels: LabelSet, out: Path) -> None:
    record_sources(out, (folder / path for path in sorted(labels.used)))
    rows = (entry for entry in labels.classes.classes if entry.id != IGNORE_LABEL)
    palette = palette_of(
        with_distinct_colors(tuple(NamedClass(row.name, row.color, row.common) for row in rows))
    )
    palette[IGNORE_LABEL] = 255  # The background is black.
    for image, convert in with_progress(labels.conversions.items(), "writing masks"):
        path = out / converted_path(image)
        path.parent.mkdir(parents=True, exist_ok=True)
        content = encode_palette(convert(), palette)
        # Waiting for the disk after each mask would take most of the time, and no table names them yet.
        with errors_with_path(path):
            path.unlink(missing_ok=True)
            path.write_bytes(content)


def as_text(description: Description, out: Path) -> str:
    """Format each finding with its certainty and its evidence, followed by the next steps."""
    width = max(len(guess.about) for guess in description.guesses)
    lines = [f"{description.folder}: {description.files} files"]
    for guess in description.guesses:
        lines.append(f"{guess.about:{width}}  {guess.found}")
        lines.append(f"{'':{width}}    {guess.sure}: {guess.why}")
    splits = Counter(row["split"] for row in description.rows)
    lines.append(f"{'split':{width}}  {', '.join(f'{count} {split}' for split, count in splits.items())}")
    if len({row["scene"] for row in description.rows}) == 1 and len(splits) > 1:
        lines.append(f"{'':{width}}    there is only one scene, so the validation error will be optimistic")
    if description.labels:
        lines += [f"note: {line}" for line in description.labels.notes]
    lines += [f"not used: {line}" for line in limit_lines(description.unused, MAX_UNUSED)]
    first, *others = _next_steps(description, out)
    return "\n".join([*lines, f"next: {first}", *(f"      {step}" for step in others)])


def _next_steps(description: Description, out: Path) -> Iterator[str]:
    """Yield the next steps: the edits that the tables need, and the commands that use them."""
    root = f"./{out}" if str(out).startswith("-") else out
    splits = {row["split"] for row in description.rows}
    columns = {name for row in description.rows for name in row}
    if description.has_unfit_flow:
        yield "resize the frames to the size of the flow, or resize the flow and scale its vectors likewise;"
        yield "then describe the folder again"
        return
    if description.has_unread_flow:
        yield "convert the flow as stated above, and describe the folder again"
        return
    if description.has_unstated_zeros:
        yield "describe the folder again with --zeros valid if the zeros are true, or with --zeros unknown"
        return
    if description.has_unusable_labels:
        yield "to use the labels, export them as stated above, and describe the folder again;"
        yield "to use only the frames, run:"
    if description.classes and description.classes.unsure:
        yield f"name the classes in {out / CLASSES_FILE}, fill in `common` where one fits, then run:"
    check = ["semraft", "data", "check", root, "--dataset", "files"]
    if "train" not in splits:
        yield shell_command(*check, "--split", "val")
        return
    yield shell_command(*check)
    if any(guess.about == "flow" and guess.sure == "guess" for guess in description.guesses):
        yield "describe the folder again with --frames, --flow, --encoding or --flow-scale"
        return
    options = ["--data.root", root, "--data.crop", *(max(side, MIN_CROP_PX) for side in description.crop)]
    if min(description.crop) < MIN_CROP_PX:
        options += ["--data.small-frames", "enlarge"]
    if "val" not in splits:
        options += ["--data.validation"]
    first, *others = _choose_recipes(description, columns)
    yield shell_command("semraft", "train", *first, *options)
    for recipe in others:
        yield "or, to train the flow instead of a decoder:"
        yield shell_command("semraft", "train", *recipe, *options)


def _choose_recipes(description: Description, columns: set[str]) -> list[list[str]]:
    """Return the recipes that suit a table, each with its options."""
    has_stills = any("image2" not in row for row in description.rows)
    if "flow" in columns and not has_stills:
        return [["files-base", "--weights", "small"]]
    of_flow = ["files-unsupervised" if {"labels1", "labels2"} <= columns else "files-frames"]
    if (labels := description.labels) is None:
        return [of_flow]
    of_decoder = ["files-segmentation", "--weights", "small"]
    if labels.is_export and all(entry.common is not None for entry in labels.classes.classes):
        of_decoder += ["--data.classes", "native"]  # Otherwise the common classes would replace the names.
    return [of_decoder] if labels.is_export or has_stills else [of_decoder, of_flow]
