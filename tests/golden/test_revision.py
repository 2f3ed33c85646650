"""A change to the refinement needs a new `METHOD_REVISION`, which `--update-golden` sets.

The results themselves cannot be compared, because the robust fits amplify the rounding of each processor.
The test therefore compares all that the results follow from: the code without its prose, and the selector.
"""

import ast
import hashlib
import io
import json
import re
import tokenize
from pathlib import Path

from semraft.inference import revision
from semraft.scene import selector
from tests.test_architecture import MODULES, imports_of

GOLDEN = Path(__file__).with_name("revision.json")
METHOD = re.compile(
    r"semraft\.(scene|drive|geometry|inference|objects|ops|kernels\.cpu|.*scene_change"
    r"|sequence\.pairs\.(steps|tasks|pinhole))\b"
)
"""The parts whose modules count if the steps of a drive import them."""


def strip_prose(source):
    """Remove docstrings, comments and layout, in a way that is the same in all versions of Python."""
    lines = source.splitlines()
    for token in tokenize.generate_tokens(io.StringIO(source).readline):
        if token.type == tokenize.COMMENT:
            lines[token.start[0] - 1] = lines[token.start[0] - 1][: token.start[1]]
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Expr) and isinstance(getattr(node.value, "value", None), str):
            lines[node.lineno - 1 : node.end_lineno] = [""] * (node.end_lineno - node.lineno + 1)
    return "\n".join(line.rstrip() for line in lines if line.strip())


def digest_method():
    found, waiting = set(), {"semraft.sequence.pairs.steps", "semraft.inference.api"}
    while waiting:
        found.add(module := waiting.pop())
        waiting |= {name for name in imports_of(MODULES[module]) if METHOD.match(name)} - found
    assert {"semraft.scene.pipeline", "semraft.kernels.cpu.scene_numba", "semraft.objects.tracker"} <= found
    code = "\n".join(strip_prose(MODULES[name].read_text("utf-8")) for name in sorted(found))
    return hashlib.sha256(code.encode() + selector.WEIGHTS.read_bytes()).hexdigest()[:16]


def test_a_changed_method_has_a_new_revision(request):
    stored, now = json.loads(GOLDEN.read_text()), {"revision": revision.METHOD_REVISION}
    now["code"] = digest_method()
    if request.config.getoption("--update-golden") and now != stored:
        now["revision"], file = max(stored["revision"] + 1, now["revision"]), Path(revision.__file__)
        file.write_text(re.sub(r"(?<=METHOD_REVISION = )\d+", str(now["revision"]), file.read_text()))
        GOLDEN.write_text(json.dumps(now) + "\n")
        return
    assert now == stored, "the method has changed: pytest tests/golden/test_revision.py --update-golden"


def test_prose_is_no_change_but_a_number_is():
    source = '"""A module."""\n\nLIMIT = 2  # Why.\n"""A limit."""\nif LIMIT:\n    print("#")\n'
    assert strip_prose(source) == 'LIMIT = 2\nif LIMIT:\n    print("#")'
