"""The files that `semraft adapt` stored in release 0.4.0."""

import ast
from typing import Any


def upgrade_request(old: dict[str, Any]) -> dict[str, Any]:
    """Convert a request of release 0.4.0, which stored Python's text of its values."""
    stretches, _, cut = old["pairs"][1:-1].partition(", Cut")
    nested = ast.literal_eval(stretches.replace("range", ""))
    return {
        "drives": old["drives"],
        "frames": [ast.literal_eval(part.partition("=")[2]) for part in cut[1:-1].split(", ")],
        "pairs": [[[sequence, *pairs] for sequence, pairs in of_drive] for of_drive in nested],
        "weights": old["weights"],
        "names of objects": old["objects"],
    }
