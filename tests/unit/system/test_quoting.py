import json
import subprocess
import sys
from pathlib import Path, PureWindowsPath
from types import SimpleNamespace

import psutil
import pytest

from semraft import system
from semraft.cli import main
from semraft.system import quoting
from semraft.system.quoting import shell_command, split_command

WORDS = [
    *("a b", "it's", "x; echo y", "$(echo z)", "`echo z`", "*", "~", "", "=ls", "größe", "#"),
    *("a&b", "a|b", "a>=1", "^", "%PATH%", "50%", 'say "a & b"', "runs\\a", "C:\\my runs\\", 'a\\"b'),
]


def use_shell(monkeypatch, shell):
    monkeypatch.setattr(quoting, "user_shell", lambda: shell)


def test_the_shell_of_this_system_passes_the_words_unchanged(tmp_path, monkeypatch):
    use_shell(monkeypatch, "cmd" if system.IS_WINDOWS else "posix")
    words = WORDS if system.IS_WINDOWS else [*WORDS, "two\nlines"]
    (tmp_path / "echo.py").write_text("import json, sys; print(json.dumps(sys.argv[1:]))", encoding="utf-8")
    command = shell_command(sys.executable, "echo.py", *words, Path("my runs"), 3)
    printed = subprocess.run(command, shell=True, capture_output=True, check=True, cwd=tmp_path).stdout
    assert json.loads(printed) == [*words, "my runs", "3"]


@pytest.mark.parametrize(
    ("shell", "expected"),
    [
        ("posix", r"--data.root kitti=/a/b '=c' 'runs\a' 'a b' '$a'"),
        ("cmd", r'--data.root kitti=/a/b =c runs\a "a b" "$a"'),
        ("powershell", r"""--data.root kitti=/a/b =c runs\a "a b" '$a'"""),
    ],
)
def test_only_words_that_need_it_are_quoted(shell, expected, monkeypatch):
    use_shell(monkeypatch, shell)
    assert (
        shell_command("--data.root", "kitti=/a/b", "=c", PureWindowsPath("runs/a"), "a b", "$a") == expected
    )


@pytest.mark.parametrize(
    ("parents", "shell"),
    [(["uv.exe", "PowerShell.exe", "cmd.exe"], "powershell"), (["bash.exe"], "posix"), (["a.exe"], "cmd")],
)
def test_the_nearest_shell_among_the_parents_counts_on_windows(parents, shell, monkeypatch):
    monkeypatch.setattr(system, "IS_WINDOWS", True)
    processes = [SimpleNamespace(name=name.strip) for name in parents]
    monkeypatch.setattr(psutil.Process, "parents", lambda _: processes)
    assert quoting.user_shell.__wrapped__() == shell


def test_backslashes_escape_except_on_windows(monkeypatch):
    line = r'"C:\my tools\run.exe" a\ b #1'
    monkeypatch.setattr(system, "IS_WINDOWS", True)
    assert split_command(line) == [r"C:\my tools\run.exe", "a\\", "b", "#1"]
    monkeypatch.setattr(system, "IS_WINDOWS", False)
    assert split_command(line) == [r"C:\my tools\run.exe", "a b", "#1"]


def test_a_launcher_with_an_open_quotation_is_named(tmp_path, capsys):
    assert main.run(["study", "run", "smoke", "--out", str(tmp_path), "--launcher", "srun 'a"]) == 2
    assert "--launcher srun 'a" in capsys.readouterr().err


def test_powershell_gets_doubled_apostrophes(monkeypatch):
    use_shell(monkeypatch, "powershell")
    assert shell_command("semraft", Path("it's $5")) == "semraft 'it''s $5'"
