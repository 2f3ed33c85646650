"""The source never depends on the system's default encoding, which is a code page on Windows."""

import ast
import re
from pathlib import Path

import pytest

import semraft

SOURCE = Path(semraft.__file__).parent
ENCODING_AT = {"read_text": 0, "write_text": 1}
"""The position of the argument `encoding` in the methods of a path."""
OTHER_OWNERS = {"av", "os", "archive", "Image"}
"""These names have a function `open` or `write_text` that is not the one of a path."""


def uses_default_encoding(call: ast.Call) -> bool:
    keywords = {keyword.arg for keyword in call.keywords}
    name = getattr(call.func, "attr", getattr(call.func, "id", ""))
    if name not in ("open", *ENCODING_AT) and "text" not in keywords:
        return False
    owner = ast.unparse(call.func).rpartition(".")[0]
    if "encoding" in keywords or owner in OTHER_OWNERS:
        return False
    if name == "open":
        modes = call.args[0 if owner else 1 :][:1]
        return not any(isinstance(mode, ast.Constant) and "b" in mode.value for mode in modes)
    if owner and name in ENCODING_AT:
        return len(call.args) <= ENCODING_AT[name]
    return owner == "subprocess" and "text" in keywords


@pytest.mark.extended
def test_text_is_read_and_written_in_a_stated_encoding() -> None:
    found = [
        f"{file.relative_to(SOURCE)}:{node.lineno}"
        for file in SOURCE.rglob("*.py")
        if re.search(rb"(open|_text)\(|text=", source := file.read_bytes())
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.Call) and uses_default_encoding(node)
    ]
    assert found == []
