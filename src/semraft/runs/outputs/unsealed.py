"""Recognize semraft's outputs that have no seal by their exact form.

JSON and CSV have no comment that could hold a seal, and the releases before 0.20.0 wrote none.
"""

import csv
import io
import json
import re
from contextlib import suppress
from pathlib import Path

from semraft.storage.seals import HEAD_BYTES, Kind

_PAGE = rb"(?s)<!DOCTYPE html>.{,40000}?<title>semraft: .*</html>\s*"
_MARKDOWN = rb"(\*\*.*\*\*\n\n(\|.*\|\n)+\n)*Answer: .*\n(\n(Warning:|From|The training error|By step) .*\n)*"
_LATEX = rb"(?s)% Include this file with \\input, or copy its tables\..*\\par\}\\smallskip\n"
_CHECKPOINT = rb"(?s)PK\x03\x04.{26}archive/data\.pkl.{,100}?\x80\x02\}q\x00\(X\x07\0\0\0semraft"
"""`torch.save` names the archive after its file, so a checkpoint that a user has saved again differs."""
_SAFETENSORS = rb'(?s).{8}\{"__metadata__":\{[^\n]*?"semraft":"'
_REPORT_COLUMNS = ["split", "variant", "seeds", "step"]
_PAIR_COLUMNS = ["split", "id", "scene"]


def has_own_form(path: Path, kind: Kind) -> bool:
    """Return whether a file without a seal looks exactly like an output of this kind."""
    with path.open("rb") as file:
        content = file.read(-1 if kind == "scores" and path.stat().st_size < 2**30 else HEAD_BYTES)
    with suppress(ValueError, LookupError, TypeError, RecursionError, csv.Error):
        match kind:
            case "overlay":
                return b"semraft overlay" in content
            case "weights":
                is_converted = re.match(_CHECKPOINT, content) and b"X\x04\0\0\0step" not in content
                return bool(is_converted or re.match(_SAFETENSORS, content))
            case "camera":
                return _is_camera(content)
            case "report":
                is_text = any(re.fullmatch(form, content) for form in (_PAGE, _MARKDOWN, _LATEX))
                return is_text or _read_table(content, _REPORT_COLUMNS, "\n")[0][-1] == "warnings"
            case "scores":
                return _is_score_object(content) if content.startswith(b"{") else _is_pair_table(content)
    return False


def _is_camera(content: bytes) -> bool:
    """Return whether the values of a camera file equal the copies that semraft has noted in it."""
    import yaml  # The start of a command need not wait for it.

    try:
        entries = yaml.safe_load(content)
    except yaml.YAMLError:
        return False
    notes = entries["semraft"]
    matrix = entries["camera_matrix"]["data"]
    projection = entries["projection_matrix"]["data"]
    return bool(
        len(matrix) == 9
        and all(isinstance(value, float) for value in matrix)
        and matrix == [value for at, value in enumerate(projection) if at % 4 < 3]
        and matrix[0] == notes["focal_length"]["value"]
        and entries["distortion_coefficients"]["data"][0] == notes["distortion"]["value"]
        and entries["camera_height_m"] == notes["height"]["value"]
        and list(entries)[-1] == "semraft"
    )


def _is_score_object(content: bytes) -> bool:
    is_as_written = f"{json.dumps(json.loads(content), indent=2)}\n".encode() == content
    return is_as_written and all(b'"%s": ' % key in content for key in (b"checkpoint", b"unlike_validation"))


def _is_pair_table(content: bytes) -> bool:
    _, *rows = _read_table(content, _PAIR_COLUMNS, "\r\n")
    cells = (cell for row in rows for cell in row[len(_PAIR_COLUMNS) :])
    return all(re.fullmatch(r"[-+.\de]*|nan|-?inf", cell) for cell in cells)


def _read_table(content: bytes, first_columns: list[str], line_end: str) -> list[list[str]]:
    """Return the rows of a table, or raise a ValueError unless it has these columns and no ragged row."""
    text = content.decode()
    rows = list(csv.reader(io.StringIO(text, newline="")))
    has_line_end = text.endswith(line_end) and not text.endswith(f"\r{line_end}")
    if not has_line_end or rows[0][: len(first_columns)] != first_columns or len(set(map(len, rows))) > 1:
        raise ValueError("another table")
    return rows
