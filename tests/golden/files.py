"""The golden files, which `make golden` rewrites."""

import json
from pathlib import Path


def golden_value(name, found, request):
    """Return the content of tests/golden/NAME. With --update-golden, `found` replaces it first."""
    path = Path(__file__).with_name(name)
    if request.config.getoption("--update-golden"):
        path.write_text(json.dumps(found, indent=1) + "\n", encoding="utf-8")
    return json.loads(path.read_text("utf-8"))
