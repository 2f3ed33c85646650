"""Images of a user's words in any script.

OpenCV lacks some scripts and writes only from left to right. Other text is drawn by Pillow, with the first
installed font that has its letters.
"""

import unicodedata
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

import cv2
import numpy as np
from PIL import Image, ImageDraw, ImageFont, features

from semraft.storage.paths import user_path

FONT = cv2.FONT_HERSHEY_SIMPLEX
LINE_PX = 24
"""The height of a line of text at `FONT_SCALE`."""
FONT_SCALE = 0.5
FONT_FOLDERS = (
    "/usr/share/fonts",
    "/usr/local/share/fonts",
    "~/.local/share/fonts",
    "~/.fonts",
    "/System/Library/Fonts",
    "/Library/Fonts",
    "C:/Windows/Fonts",
)
_EM_FRAC = 0.6
"""The size of an installed font as a fraction of the line, at which it matches OpenCV's font."""
_NO_LETTER = "\uffff"


def draw_text(text: str, line_px: int) -> np.ndarray | None:
    """Draw a line of black text on white as a gray image, or return None if no font has its letters."""
    text = " ".join(unicodedata.normalize("NFC", text).split())
    if all(map(_opencv_draws, text)):
        return _draw_with_opencv(text, line_px)
    return _draw_with_pillow(text, line_px)


def _baseline(line_px: int) -> int:
    return line_px - line_px // 4 - 1


def _is_right_to_left(letter: str) -> bool:
    return unicodedata.bidirectional(letter) in ("R", "AL")


@lru_cache(maxsize=4096)
def _opencv_draws(letter: str) -> bool:
    if letter.isascii():
        return True
    if _is_right_to_left(letter):
        return False
    return not np.array_equal(_draw_with_opencv(letter, LINE_PX), _draw_with_opencv("?", LINE_PX))


def _draw_with_opencv(text: str, line_px: int) -> np.ndarray:
    scale = FONT_SCALE * line_px / LINE_PX
    (width, _), _ = cv2.getTextSize(text, FONT, scale, 1)
    image = np.full((line_px, max(width, 1)), 255, np.uint8)
    cv2.putText(image, text, (0, _baseline(line_px)), FONT, scale, (0,), 1, cv2.LINE_AA)
    return image


def _draw_with_pillow(text: str, line_px: int) -> np.ndarray | None:
    path = next((path for path in _font_files() if _has_letters(path, text)), None)
    if path is None:
        return None
    if _is_right_to_left(text[0]) and not features.check("raqm"):  # Only Raqm knows the direction.
        text = text[::-1]
    font = ImageFont.truetype(path, round(_EM_FRAC * line_px))
    image = Image.new("L", (int(font.getlength(text)) + 1, line_px), 255)
    ImageDraw.Draw(image).text((0, _baseline(line_px)), text, fill=0, font=font, anchor="ls")
    return np.array(image)


def _font_files() -> list[Path]:
    """List the installed fonts. Plain sans-serif faces come first, and they have the shortest names."""
    folders = (user_path(folder) for folder in FONT_FOLDERS)
    paths = (path for folder in folders for path in folder.rglob("*.[ot]t[fc]"))
    return sorted(paths, key=lambda path: ("sans" not in path.name.lower(), len(path.name), path))


def _has_letters(path: Path, text: str) -> bool:
    with suppress(OSError):  # The file may be unreadable, or hold only bitmaps of other sizes.
        font = ImageFont.truetype(path, LINE_PX, layout_engine=ImageFont.Layout.BASIC)
        missing = bytes(font.getmask(_NO_LETTER))
        return all(bytes(font.getmask(letter)) != missing for letter in text.replace(" ", ""))
    return False
