"""Write the tested versions from pyproject.toml as a constraints file, because pip cannot read them there.

    python benchmarks/tools/constraints.py FILE

The script needs only the standard library.
"""

import sys
import tomllib
from pathlib import Path

PROJECT = Path(__file__).parents[2] / "pyproject.toml"


def write_constraints(file: Path) -> None:
    """Write one pinned version per line."""
    pins = tomllib.loads(PROJECT.read_text("utf-8"))["dependency-groups"]["tested"]
    file.write_text("".join(f"{pin}\n" for pin in pins), "utf-8")


if __name__ == "__main__":
    write_constraints(Path(sys.argv[1]))
