"""The pages of the manual, and the files and commands in them."""

import re
import shlex
from itertools import takewhile
from pathlib import Path

from semraft.cli import main

ROOT = Path(__file__).parents[1]
DOCS = ROOT / "docs"
PAGES = sorted(
    [*DOCS.rglob("*.md"), *ROOT.glob("benchmarks/**/*.md"), ROOT / "README.md", ROOT / "CONTRIBUTING.md"]
)
GUIDE = DOCS / "original-study.md"
TOY = re.search(r'^TOY="(.*)"$', GUIDE.read_text("utf-8"), re.MULTILINE)[1].split()
SHORT_RUN = (
    "--data.crop 64 64 --data.workers 0 --data.validation-pairs 1 --optim.steps 2 --optim.batch 1 "
    "--validation-updates 1 --validate-every 1 --log-every 1 --saved-pairs 0"
)
"""The options that shorten any training run of the manual."""


def files_of(page: Path) -> dict[str, str]:
    """Return the files that a page asks the reader to write, from blocks marked ```python title="NAME"."""
    block = r'^```python title="(\S+)"\n(.*?)^```$'
    return dict(re.findall(block, page.read_text("utf-8"), re.MULTILINE | re.DOTALL))


def commands_in(line: str) -> list[list[str]]:
    """Return the arguments of each `semraft` command in a line of shell code."""
    lexer = shlex.shlex(line, posix=True, punctuation_chars=True)
    lexer.whitespace_split = True
    words = list(lexer)
    begins = [place + 1 for place, word in enumerate(words) if word == "semraft"]
    return [list(takewhile(lambda word: not set(word) <= set("();<>|&"), words[begin:])) for begin in begins]


def text_of(page: Path, *headings: str) -> str:
    """Return a page, or only its sections of the second level with some headings. "" is the opening."""
    text = page.read_text("utf-8")
    opening, *parts = re.split(r"(?m)^## (.*)$", text)
    sections = {"": opening, **dict(zip(parts[::2], parts[1::2], strict=True))}
    return "".join(sections[heading] for heading in headings) or text


def commands_of(page: Path, *headings: str) -> list[list[str]]:
    """Return the arguments of each `semraft` command in the shell blocks of a page, or of some sections."""
    blocks = re.findall(r"^```([^\n]*)\n(.*?)^```$", text_of(page, *headings), re.MULTILINE | re.DOTALL)
    shell = "".join(text for language, text in blocks if language in ("sh", "console", ""))
    lines = [line for line in shell.replace("\\\n", " ").splitlines() if "semraft " in line]
    return [command for line in lines for command in commands_in(line)]


def printed_line(page: Path, command: list[str]) -> str:
    """Return the comment below a command of a page, which is a line that the command prints."""
    text = page.read_text("utf-8").replace("\\\n", " ")
    commented = re.findall(r"(?m)^(semraft .*)\n# (.*)$", text)
    (printed,) = (comment for line, comment in commented if commands_in(line) == [command])
    return printed


def mentioned_in(page: Path) -> list[list[str]]:
    """Return the arguments of the `semraft` commands in the page's paragraphs and tables."""
    text = re.sub(r"^```.*?^```$", "", page.read_text("utf-8"), flags=re.MULTILINE | re.DOTALL)
    codes = [code for code in re.findall(r"`([^`\n]+)`", text) if "semraft " in code]
    found = [command for code in codes for command in commands_in(code)]
    return [command for command in found if " ".join(command) not in main.COMMANDS]


def selections_of_guide() -> list[tuple[str, str]]:
    """Return the guide's values of `--only` with their studies. The values in its table belong to `viper`."""
    in_table = re.findall(r"(?m)^\| `([\w-]+(?:,[\w-]+)+)` \|", GUIDE.read_text("utf-8"))
    commands = [command for command in commands_of(GUIDE) + mentioned_in(GUIDE) if "--only" in command]
    selections = [(command[2], command[command.index("--only") + 1]) for command in commands]
    return sorted({*selections, *(("viper", only) for only in in_table)})
