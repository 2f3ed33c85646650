import subprocess
from pathlib import Path

from semraft.storage.quoting import shell_command


def test_a_shell_receives_the_words_unchanged(tmp_path):
    words = [
        "a b",
        "it's",
        "x; echo y",
        "$(echo z)",
        "`echo z`",
        "*",
        "~",
        "",
        "two\nlines",
        "=ls",
        "größe",
        "#",
    ]
    command = shell_command("printf", r"%s\0", *words, Path("my runs/a"), 3)
    printed = subprocess.run(["sh", "-c", command], capture_output=True, check=True, cwd=tmp_path).stdout
    assert printed.decode().split("\0") == [*words, "my runs/a", "3", ""]


def test_only_words_that_need_it_are_quoted():
    assert (
        shell_command("semraft", "--data.root", "kitti=/a/b", "=c") == "semraft --data.root kitti=/a/b '=c'"
    )
