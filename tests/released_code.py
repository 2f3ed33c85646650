"""Declare the present source to be semraft's own: `python -m tests.released_code`."""

import json

from semraft.storage.code_digests import definition_digests
from semraft.storage.own_code import RELEASED_CODE, TEXT, read_sources, text_digest


def describe_source(source):
    """Return a file's entry of RELEASED_CODE."""
    return {TEXT: text_digest(source)} | definition_digests(source)


if __name__ == "__main__":
    known = {entry[TEXT]: entry for entry in json.loads(RELEASED_CODE.read_bytes()).values()}
    entries = {
        file: known.get(text_digest(text)) or describe_source(text) for file, text in read_sources().items()
    }
    lines = ",\n".join(f" {json.dumps(file)}: {json.dumps(entry)}" for file, entry in entries.items())
    RELEASED_CODE.write_text(f"{{\n{lines}\n}}\n", "utf-8", newline="\n")
