"""The source never depends on the system's default encoding, which is a code page on Windows."""

import ast
from pathlib import Path

import semraft

SOURCE = Path(semraft.__file__).parent
ENCODING_AT = {"read_text": 0, "write_text": 1}
"""The position of the argument `encoding` in the methods of a path."""
OTHER_OWNERS = {"av", "os", "archive", "directory"}
"""These names have a function `open` or `write_text` that is not the one of a path."""


def uses_default_encoding(call: ast.Call) -> bool:
    keywords = {keyword.arg: keyword.value for keyword in call.keywords}
    owner, _, name = ast.unparse(call.func).rpartition(".")
    if "encoding" in keywords or owner in OTHER_OWNERS:
        return False
    if name == "open":
        modes = call.args[0 if owner else 1 :][:1]
        return not any(isinstance(mode, ast.Constant) and "b" in mode.value for mode in modes)
    if owner and name in ENCODING_AT:
        return len(call.args) <= ENCODING_AT[name]
    return owner == "subprocess" and "text" in keywords


def test_text_is_read_and_written_in_a_stated_encoding() -> None:
    found = [
        f"{file.relative_to(SOURCE)}:{node.lineno}"
        for file in SOURCE.rglob("*.py")
        for node in ast.walk(ast.parse(file.read_bytes()))
        if isinstance(node, ast.Call) and uses_default_encoding(node)
    ]
    assert found == []
