"""Freeze what a commit offers in a golden file: `python -m tests.releases.freeze COMMIT`."""

import json
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.releases.history import ROOT, run_at_commit


def interface_file(commit: str) -> Path:
    """Return the golden file of a commit."""
    return ROOT / "tests" / "golden" / f"interface_{commit}.json"


def freeze(commit: str) -> None:
    """Write the golden file of a commit, with one entry per line."""
    with TemporaryDirectory() as folder:
        run_at_commit(commit, "write_interface.py", Path(folder))
        interface = json.loads(Path(folder, "interface.json").read_text())
    sections = []
    for section, entries in interface.items():
        lines = ",\n".join(f"  {json.dumps(name)}: {json.dumps(entry)}" for name, entry in entries.items())
        sections.append(f' "{section}": {{\n{lines}\n }}')
    interface_file(commit).write_text("{\n" + ",\n".join(sections) + "\n}\n")


if __name__ == "__main__":
    freeze(sys.argv[1])
