"""Everything that the documents name exists: links, headings, files, modules, options and make targets."""

import importlib.util
import pkgutil
import re
import tomllib
from functools import cache
from pathlib import Path

import pytest

from semraft.cli.completion import words_of
from semraft.cli.main import COMMANDS

ROOT = Path(__file__).parents[1]
PAGES = sorted([*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), *ROOT.glob("benchmarks/**/*.md")])
each_page = pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))

FENCED = re.compile(r"^```(\w*)[^\n]*\n(.*?)^```$", re.MULTILINE | re.DOTALL)
PATH = re.compile(r"(?<![\w/.-])(?:src|tests|benchmarks|docs|examples)/[\w./*-]*[\w*]")
OPTION = re.compile(r"(?<![\w-])--[a-z][\w.-]*\w")
NOT_IN_COMPLETION = {"--help", "--help-all", "--version", "--plugin", "--accept-edits", "--altered"}
OF_OTHER_PROGRAMS = {"--shm-size", "--max-restarts", "--default-index"}


def prose_of(page: Path) -> str:
    return FENCED.sub("", page.read_text("utf-8"))


def code_of(page: Path) -> list[str]:
    """Return the spans in backticks and the lines of the shell blocks."""
    shell = "".join(text for language, text in FENCED.findall(page.read_text("utf-8")) if language == "sh")
    return [*re.findall(r"`([^`\n]+)`", prose_of(page)), *shell.replace("\\\n", " ").splitlines()]


def anchors_of(page: Path) -> set[str]:
    headings = re.findall(r"^#+ (.*)$", prose_of(page), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") for heading in headings}


@cache
def options_of_semraft() -> set[str]:
    options = {word for name, command in COMMANDS.items() for word in words_of(name, command)}
    return options | {re.sub(r"^(--(?:.*\.)?)", r"\1no-", option) for option in options} | NOT_IN_COMPLETION


@each_page
def test_links_lead_to_a_file_and_a_heading(page: Path) -> None:
    for path, anchor in re.findall(r"\]\((?!https?://)([^)#\s]*)#?([^)\s]*)\)", prose_of(page)):
        target = page.parent / path if path else page
        assert target.exists(), path
        assert not anchor or anchor in anchors_of(target), f"{path}#{anchor}"


@pytest.mark.parametrize("page", sorted(ROOT.glob("docs/**/*.md")), ids=lambda page: page.name)
def test_a_page_renders_on_the_site(page: Path) -> None:
    """The strict build accepts a link that leaves docs/, and shows a fence with other options as prose."""
    for fence in re.findall(r"^```.*$", page.read_text("utf-8"), re.MULTILINE):
        assert re.fullmatch(r'```(\w+( title="\S+")?)?', fence), fence
    for path in re.findall(r"\]\((?!https?://)([^)#\s]+)", prose_of(page)):
        assert (page.parent / path).resolve().is_relative_to((ROOT / "docs").resolve()), path


@each_page
def test_files_and_make_targets_in_backticks_exist(page: Path) -> None:
    targets = re.findall(r"^([\w-]+):", (ROOT / "Makefile").read_text("utf-8"), re.MULTILINE)
    for code in code_of(page):
        for path in PATH.findall(code):
            assert any(ROOT.glob(path)), code
        for module in re.findall(r"python -m ((?:benchmarks|tests)\.[\w.]+)", code):
            assert importlib.util.find_spec(module), code
        if re.fullmatch(r"test_\w+\.py", code):
            assert any(ROOT.glob(f"tests/**/{code}")), code
        if make := re.match(r"make ((?:[a-z-]+ ?)+)", code):
            assert set(make[1].split()) <= set(targets), code


@each_page
def test_python_names_in_backticks_exist(page: Path) -> None:
    for code in code_of(page):
        if name := re.match(r"semraft(\.\w+)+", code):
            pkgutil.resolve_name(name[0])


@each_page
def test_options_in_backticks_exist(page: Path) -> None:
    """This covers single options and scripts; test_docs.py parses whole `semraft` commands."""
    for code in code_of(page):
        options = set(OPTION.findall(code))
        if code.startswith("--"):
            assert options <= options_of_semraft() | OF_OTHER_PROGRAMS, code
        elif script := re.match(
            r"(?:python (?:-m )?)?((?:benchmarks|examples)(?:/\w+|\.(?!py\b)\w+)+)", code
        ):
            path = script[1].replace(".", "/")
            files = [*ROOT.glob(f"{path}*"), ROOT / path / "__main__.py"]
            source = "".join(file.read_text("utf-8") for file in files if file.is_file())
            assert all(option in source or f"{option[2:]}:" in source for option in options), code


def test_pages_that_the_code_names_exist() -> None:
    sources = [ROOT / "Makefile", *ROOT.glob("src/**/*.py"), *ROOT.glob("benchmarks/**/*.py")]
    named = {
        page
        for file in sources
        for page in re.findall(r"(?:docs|benchmarks)/[\w/-]+\.md", file.read_text("utf-8"))
    }
    assert {page for page in named if not (ROOT / page).exists()} == set()


def test_every_page_is_in_the_navigation() -> None:
    navigation = str(tomllib.loads((ROOT / "zensical.toml").read_text("utf-8"))["project"]["nav"])
    pages = {page.relative_to(ROOT / "docs").as_posix() for page in ROOT.glob("docs/**/*.md")}
    assert set(re.findall(r"'([\w/-]+\.md)'", navigation)) == pages


def test_every_dependency_is_listed() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    groups = [project["dependencies"], *project["optional-dependencies"].values()]
    required = {re.split(r"[^\w-]", requirement)[0] for group in groups for requirement in group}
    assert required <= set(re.findall(r"[\w-]+", (ROOT / "docs/install.md").read_text("utf-8")))
