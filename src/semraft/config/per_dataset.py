"""Parsing of the options that give each dataset a value, such as its weight in a mixture or its root."""

import re
from collections.abc import Sequence
from pathlib import Path

from semraft.storage.pack_layout import is_pack
from semraft.storage.paths import user_path
from semraft.system import notices

SAME_FOLDER = {
    "kitti-raw": "kitti-raw-moving",
    "kitti-raw-moving": "kitti-raw",
    "sintel": "sintel-final",
    "sintel-final": "sintel",
    "flying-things-clean": "flying-things",
}
"""For a variant of a dataset, another dataset whose folder holds it too."""
PAIR_TABLES = ("pairs.csv", "pairs.jsonl")
"""The names of the table that describes a dataset `files`."""


def parse_mixture(text: str) -> tuple[tuple[str, float], ...]:
    """Parse `viper`, `viper,kitti` (equal weights) or `viper:0.7,kitti:0.3` into (name, weight) pairs.

    Raises:
        ValueError: The text is malformed, repeats a dataset, or has a weight that is not a positive number.
    """
    form = "expected NAME or NAME:WEIGHT,NAME:WEIGHT,..."
    mixture: dict[str, float] = {}
    for part in text.split(","):
        name, colon, weight = (piece.strip() for piece in part.partition(":"))
        if not name:
            raise ValueError(f"data mixture {text!r}: a name is empty; {form}")
        if name in mixture:
            raise ValueError(f"data mixture {text!r}: {name} appears twice; list it only once")
        if bool(colon) != (":" in text):
            raise ValueError(f"data mixture {text!r}: {name} has no weight but others have; {form}")
        try:
            mixture[name] = float(weight) if colon else 1.0
        except ValueError:
            raise ValueError(
                f"data mixture {text!r}: the weight {weight!r} is not a number; {form}"
            ) from None
        if not 0 < mixture[name] < float("inf"):
            raise ValueError(f"data mixture {text!r}: the weight of {name} must be above 0, got {weight}")
    return tuple(mixture.items())


_NAME = re.compile(r"(?:^|,)\s*([a-z][\w-]*)\s*=")
"""Matches the start of a NAME=VALUE entry."""


def by_name(text: str, names: Sequence[str] | None, option: str) -> dict[str, str]:
    """Parse an option into one value per dataset in `names`. Datasets without a value are omitted.

    `text` is either one value for all datasets or NAME=VALUE,NAME=VALUE,... Entries for other names are
    ignored, unless `names` is None, which returns all entries. A value may be an existing path that contains
    `=` or `,`, provided that no part of it looks like an entry for one of `names`.

    Raises:
        ValueError: A value is empty, or a name occurs twice.
    """
    if not is_by_name(text):
        return dict.fromkeys(["all"] if names is None else names, text) if text else {}
    matches = list(_NAME.finditer(text))
    ends = [later.start() for later in matches[1:]] + [len(text)]
    values: dict[str, str] = {}
    current_name, start = matches[0][1], matches[0].end()
    for match, end in zip(matches, ends, strict=True):
        is_in_path = match[1] not in (names or ()) and _exists(text[start:end])
        if match is not matches[0] and not is_in_path:
            current_name, start = match[1], match.end()
            if current_name in values:
                raise ValueError(
                    f"{notices.option(option)} {text!r}: {current_name} appears twice; list it only once"
                )
        values[current_name] = text[start:end].strip()
    if empty := [name for name, value in values.items() if not value]:
        raise ValueError(
            f"{notices.option(option)} {text!r}: {empty[0]} has no value, expected NAME=VALUE,NAME=VALUE,..."
        )
    return values if names is None else {name: values[name] for name in names if name in values}


def _exists(path: str) -> bool:
    return user_path(path.strip()).exists()


def is_by_name(text: str) -> bool:
    """Return whether an option gives one value per dataset, as opposed to one value for all."""
    return _NAME.match(text) is not None and not _exists(text)


def parse_roots(text: str, names: Sequence[str]) -> dict[str, Path | None]:
    """Return the folder of each dataset in `names`, or None where `text` gives none.

    `text` has the form that `by_name` describes. If it is a single folder, each dataset uses the subfolder
    with its name if that exists, and otherwise the folder itself. A dataset without its own entry or
    subfolder uses the folder of the dataset that SAME_FOLDER names.
    """
    folders = own_roots(text, [*names, *(SAME_FOLDER[name] for name in names if name in SAME_FOLDER)])
    common = user_path(text) if text and not is_by_name(text) else None
    return {name: folders.get(name) or folders.get(SAME_FOLDER.get(name, name)) or common for name in names}


def own_roots(text: str, names: Sequence[str]) -> dict[str, Path]:
    """Return the folders of the datasets that have an entry in `text`, or a subfolder in its folder."""
    folders = {name: user_path(value) for name, value in by_name(text, names, "data.root").items()}
    if is_by_name(text):
        return folders
    return {name: folder / name for name, folder in folders.items() if _has_subfolder(folder, name)}


def _has_subfolder(folder: Path, name: str) -> bool:
    """Return whether a folder has a subfolder for a dataset, and not one for the files of its own table."""
    if name.partition("-")[0] == "files" and _holds_table_or_pack(folder):
        return _holds_table_or_pack(folder / name)
    return (folder / name).is_dir()


def _holds_table_or_pack(folder: Path) -> bool:
    return any((folder / name).is_file() for name in PAIR_TABLES) or is_pack(folder)
