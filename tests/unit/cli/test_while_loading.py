"""Ctrl-C while a command imports its modules."""

import subprocess
import sys
from pathlib import Path

from tests.patience import PATIENCE_S

SWALLOWING = """import signal
try:
    signal.raise_signal(signal.SIGINT)
    for _ in range(1000): pass
except BaseException:
    pass
"""


def test_ctrl_c_during_imports_prints_one_line(tmp_path: Path) -> None:
    """The imported module swallows exceptions, as some modules of torch do."""
    (tmp_path / "swallowing.py").write_text(SWALLOWING)
    code = (
        f"import signal, sys; signal.signal(signal.SIGINT, signal.default_int_handler); import semraft.cli; "
        f"sys.path.insert(0, {str(tmp_path)!r}); import swallowing; print('went on')"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, timeout=PATIENCE_S)
    assert (done.returncode, done.stdout, done.stderr) == (1, "", "semraft: stopped\n")
