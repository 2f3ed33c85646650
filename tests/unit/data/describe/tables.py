"""Write and read the tables of a described folder."""

import csv

from semraft.cli.main import run
from tests.unit.data.streets import labels

MASK = labels(0, (0, 0, 0, 0, 2, 1, 0))


def write(path, *lines):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("\r\n".join(lines), encoding="utf-8-sig", newline="")


def describe(root, *options):
    assert run(["data", "describe", str(root), *options]) == 0
    return list(csv.DictReader((root / "pairs.csv").read_text(encoding="utf-8").splitlines()))
