"""Declare the present networks and losses to be semraft's own: `python -m tests.released_code`."""

import json

from semraft.storage.own_code import RELEASED_CODE, describe_source, read_sources

if __name__ == "__main__":
    sources = read_sources().items()
    lines = ",\n".join(f" {json.dumps(file)}: {json.dumps(describe_source(text))}" for file, text in sources)
    RELEASED_CODE.write_text(f"{{\n{lines}\n}}\n", "utf-8", newline="\n")
