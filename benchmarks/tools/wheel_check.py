"""Build the wheel, and run the README's quick start from it in a new environment for each given Python.

    python -m benchmarks.tools.wheel_check ~/.pyenv/versions/3.1[123]*/bin/python

The environment has no development tools and cannot import this checkout. The check needs a package index.
"""

import os
import shlex
import subprocess
import sys
import tempfile
import textwrap
from pathlib import Path
from zipfile import ZipFile

ROOT = Path(__file__).parents[2]
EXTRAS = "clearml,ray,spring,export,labels"
VERSIONS = textwrap.dedent("""
    import importlib.resources, platform, torch
    assert (importlib.resources.files("semraft") / "py.typed").is_file()
    print(platform.python_version(), torch.__version__, sep=" | ")
""")


def first_block(language: str) -> str:
    """Return the README's first code block in a language."""
    return (ROOT / "README.md").read_text().split(f"```{language}\n")[1].split("```")[0]


def build(place: Path) -> Path:
    """Build the sdist from this checkout and the wheel from the sdist, and return the wheel's path.

    Raises:
        AssertionError: The wheel lacks a tracked file of the package.
    """
    sdist = "import sys, setuptools.build_meta as backend; backend.build_sdist(sys.argv[1])"
    subprocess.run([sys.executable, "-c", sdist, place], cwd=ROOT, check=True, stdout=subprocess.DEVNULL)
    (source,) = place.glob("*.tar.gz")
    wheel = [sys.executable, "-m", "pip", "wheel", "-q", "--no-deps", "--no-build-isolation"]
    subprocess.run([*wheel, "-w", place, source], check=True)
    (built,) = place.glob("*.whl")
    listed = subprocess.run(
        ["git", "ls-files"], cwd=ROOT / "src", check=True, stdout=subprocess.PIPE, text=True
    )
    lacking = set(listed.stdout.splitlines()) - set(ZipFile(built).namelist())
    assert not lacking, f"{built.name} lacks {sorted(lacking)}"
    return built


def check(python: str, wheel: Path) -> str:
    """Install the wheel, run the quick start, and return a table row with the versions and output files."""
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    with tempfile.TemporaryDirectory() as place:

        def run(*command: str) -> str:
            return subprocess.run(
                command, cwd=place, env=environment, check=True, stdout=subprocess.PIPE, text=True
            ).stdout.strip()

        run(python, "-m", "venv", "env")
        programs = Path(place, "env", "bin")
        constraints = f"--constraint={ROOT / 'constraints.txt'}"
        install = [str(programs / "pip"), "install", "-q", "--only-binary=:all:", constraints]
        run(*install, "--no-compile", str(wheel))
        versions = run(str(programs / "python"), "-c", VERSIONS)
        for line in first_block("sh").splitlines():
            program, *arguments = shlex.split(line, comments=True)
            if program == "semraft":
                run(str(programs / program), *arguments)
        run(str(programs / "python"), "-c", first_block("python"))
        run(*install, "--dry-run", f"{wheel}[{EXTRAS}]")
        written = ", ".join(sorted({path.suffix for path in Path(place, "flow").glob("[!.]*")}))
        return f"| {versions} | {written} | {EXTRAS.replace(',', ', ')} |"


def main() -> None:
    """Check the wheel with every Python on the command line."""
    with tempfile.TemporaryDirectory() as place:
        wheel = build(Path(place))
        for python in sys.argv[1:]:
            print(check(python, wheel), flush=True)


if __name__ == "__main__":
    main()
