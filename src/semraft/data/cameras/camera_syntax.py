"""Parse a camera file in YAML, JSON, OpenCV's XML, ROS's INI or NumPy's .npz into dicts and lists."""

import json
import re
from collections.abc import Iterable
from contextlib import suppress
from itertools import chain
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import yaml

from semraft.data.cameras.camera_entries import find_entry_name
from semraft.storage.npz import ANY_SHAPE, npz_keys, read_npz
from semraft.storage.records import DamagedFile
from semraft.storage.spreadsheet import decode_text

MAX_BYTES = 10_000_000
MAX_VALUES_PER_CHARACTER = 10
"""YAML's aliases may repeat values up to this number for each character of the text."""
MAX_ARRAY_SIZE = 100
"""A larger array holds points or maps, and is no entry of a camera."""


def read_text(path: Path) -> str:
    """Read a camera file as text, or raise a ValueError if it is in another binary format than .npz."""
    if path.stat().st_size > MAX_BYTES:
        raise ValueError("the file is too large")
    content = path.read_bytes()
    if content.startswith(b"PK\x03\x04"):
        return json.dumps(_read_arrays(path), default=str)
    try:
        return decode_text(content)
    except ValueError as error:
        raise ValueError(f"the file {error}") from None


def _read_arrays(path: Path) -> dict[str, Any]:
    """Return the small arrays of a .npz file as lists. A pickled array is never loaded."""
    arrays: dict[str, Any] = {}
    for name in npz_keys(path):
        try:
            array = read_npz(path, {name: ("", ANY_SHAPE)})[name]
        except DamagedFile:
            if find_entry_name(name):
                raise ValueError(f"{name} is pickled or corrupt: save it as an array of numbers") from None
        else:
            if array.size <= MAX_ARRAY_SIZE:
                arrays[name] = array.tolist()
    return arrays


def parse_document(text: str) -> dict[str, Any]:
    """Parse a text in the format that its content indicates."""
    try:
        if text.lstrip().startswith("<"):
            document = _parse_xml(text)
        elif "camera matrix" in map(str.strip, text.splitlines()):
            document = _parse_ini(text)
        else:
            document = _parse_yaml(text)
    except RecursionError:
        raise ValueError("the entries are nested too deeply") from None
    return document if isinstance(document, dict) else {}


def _to_dict(items: Iterable[tuple[str, Any]]) -> dict[str, Any]:
    """Use the last value of a repeated key, and keep the earlier one so that it can be reported."""
    entries: dict[str, Any] = {}
    for key, value in items:
        if entries.get(key, value) != value:
            entries[f"{key} (its earlier value)"] = entries[key]
        entries[key] = value
    return entries


class _Loader(yaml.BaseLoader):  # type: ignore[misc]
    """Reads all values as text, and thereby ignores OpenCV's tags."""

    def construct_document(self, node: yaml.Node) -> Any:
        if _count_values(node, {}) > MAX_VALUES_PER_CHARACTER * node.end_mark.index + 1:
            raise ValueError("its aliases repeat far more values than a camera has")
        return super().construct_document(node)

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> dict[Any, Any]:
        return _to_dict((str(key.value), self.construct_object(value, deep)) for key, value in node.value)


def _count_values(node: yaml.Node, counts: dict[int, int]) -> int:
    """Count the values of a node with its aliases expanded. `counts` holds the nodes that are counted."""
    if id(node) not in counts and not isinstance(node, yaml.ScalarNode):
        children = chain(*node.value) if isinstance(node, yaml.MappingNode) else node.value
        counts[id(node)] = 1 + sum(_count_values(child, counts) for child in children)
    return counts.get(id(node), 1)


def _parse_yaml(text: str) -> Any:
    with suppress(json.JSONDecodeError):  # JSON may be indented with tabs, which YAML forbids.
        return json.loads(
            text, object_pairs_hook=_to_dict, parse_float=str, parse_int=str, parse_constant=str
        )
    text = re.sub(r"\A\s*%YAML.*", "", text)  # OpenCV's directive is not valid YAML.
    try:
        return next(yaml.load_all(text, _Loader), None)
    except yaml.YAMLError as error:
        mark = getattr(error, "problem_mark", None)
        raise ValueError("the text is not YAML" + (f" at line {mark.line + 1}" if mark else "")) from None


def _parse_xml(text: str) -> Any:
    try:
        root = ElementTree.fromstring(text.lstrip())
    except ElementTree.ParseError as error:
        raise ValueError(f"the XML is malformed at line {error.position[0]}") from None
    if root.tag != "opencv_storage":
        raise ValueError(f"XML with the root <{root.tag}> is not supported")
    return _convert_element(root)


def _convert_element(element: ElementTree.Element) -> Any:
    if len(element):
        return _to_dict((child.tag, _convert_element(child)) for child in element)
    words = (element.text or "").replace('"', "").split()
    return words[0] if len(words) == 1 else words


def _parse_ini(text: str) -> dict[str, Any]:
    """Parse ROS's INI, in which each name is followed by lines of numbers. Each camera has a section."""
    document: dict[str, Any] = {}
    section = document
    numbers: list[str] = []
    for line in filter(None, (line.partition("#")[0].strip() for line in text.splitlines())):
        if line.startswith("["):
            section = document if line == "[image]" else document.setdefault(line, {})
        elif line[0].isalpha():
            name, *numbers = re.split(r"\s*[:=]\s*", line)
            section[name] = numbers
        else:
            numbers.extend(line.split())
    return document
