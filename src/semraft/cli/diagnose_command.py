"""The command `semraft diagnose`."""

import sys
from json import dumps
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import tyro
from tyro.conf import Positional

from semraft.cli import fast_imports
from semraft.cli.options import Json
from semraft.outputs.checks import require_writable_text

if TYPE_CHECKING:
    from semraft.results.diagnosis.diagnose import Diagnosis


def diagnose(
    paths: Positional[Annotated[tuple[str, ...], tyro.conf.arg(metavar="RUN|CHECKPOINT ...")]],
    /,
    against: Annotated[Path | None, tyro.conf.arg(metavar="RUN")] = None,
    out: Annotated[Path | None, tyro.conf.arg(metavar="FILE.html")] = None,
    json: Json = False,
    checks: bool = False,
    images: Annotated[tuple[Path, Path] | None, tyro.conf.arg(metavar="FIRST SECOND")] = None,
) -> int:
    """Report whether a run is healthy. If it is not, show the likely cause and a command that tests it.

    Checkpoints from any training code are checked for a collapse of their upsampling.

    Args:
        paths: A run folder, finished or not, or one or more checkpoints. For a study or a folder of runs, one
            line per run is printed.
        against: A healthy run to compare with, ideally with the same seed.
        out: The HTML page to write. Default: RUN/diagnosis.html.
        checks: Also list the causes that were ruled out and the causes that could not be checked.
        images: Two frames on which the checkpoints are measured. Default: synthetic frames.
    """
    if not paths:
        raise ValueError("pass the folder of a run, or one or more checkpoints")
    if len(paths) > 1 or _names_weights(paths[0]):
        if against or out or checks:
            raise ValueError("--against, --out and --checks need the folder of one run: remove them")
        with fast_imports():
            from semraft.cli.diagnose_checkpoints import diagnose_checkpoints
        return diagnose_checkpoints(paths, images, json)
    if images is not None:
        raise ValueError(f"--images is for checkpoints: pass a file of {Path(paths[0], 'checkpoints')}")
    return _diagnose_runs(Path(paths[0]), against, out, json, checks)


def _names_weights(name: str) -> bool:
    """Return whether an argument is a file, or a name that `semraft weights` lists and that no folder has."""
    from semraft.shipped import shipped_names
    from semraft.shipped.public import find_downloadable

    if Path(name).exists():
        return not Path(name).is_dir()
    return name in shipped_names() or find_downloadable(name) is not None


def _diagnose_runs(run: Path, against: Path | None, out: Path | None, json: bool, checks: bool) -> int:
    """Diagnose a run, or every run of a folder."""
    from semraft.results.report.diagnosis_section import as_text
    from semraft.runs.find import find_runs

    if out is not None:
        require_writable_text(out)
    runs = find_runs(run)
    if runs != [run]:
        if out is not None:
            raise ValueError(f"--out writes a single page, but {run} is a folder of runs: pass a single run")
        return _diagnose_all(run, runs, against, json, checks)
    found, page = _diagnose_one(run, against, out)
    if json:
        print(dumps(_as_json(found, page), indent=2))
    else:
        print(f"{as_text(found, checks)}\n\npage: {page.resolve()}")
    return 0


def _diagnose_one(run: Path, against: Path | None, out: Path | None = None) -> tuple["Diagnosis", Path]:
    """Diagnose a run, write its page, and return both."""
    from semraft.results.diagnosis import diagnose
    from semraft.results.report.diagnosis_section import write_page

    found, page = diagnose.diagnose(run, against), out or run / "diagnosis.html"
    require_writable_text(page)
    write_page(found, page)
    return found, page


def _diagnose_all(folder: Path, runs: list[Path], against: Path | None, json: bool, checks: bool) -> int:
    """Diagnose every run of a folder. A corrupt run is reported and skipped, and the exit code is then 1."""
    from semraft.results.diagnosis.record import read_record
    from semraft.results.report.diagnosis_section import as_text, overview
    from semraft.storage.records import DamagedFile

    if against is not None:
        read_record(against)  # A wrong --against is one error, not one per run.
    results, unreadable = [], {}
    for run in runs:
        try:
            results.append(_diagnose_one(run, against))
        except DamagedFile as error:
            unreadable[str(run)] = str(error)
            print(f"! {run} was skipped: {error}", file=sys.stderr)
    diagnoses = [found for found, _ in results]
    if json:
        print(dumps({"runs": [_as_json(*result) for result in results], "unreadable": unreadable}, indent=2))
    else:
        details = [as_text(found, checks) for found in diagnoses] if checks else []
        print("\n\n".join([*details, overview(folder, diagnoses)]))
    return 1 if unreadable else 0


def _as_json(found: "Diagnosis", page: Path) -> dict[str, Any]:
    return found.to_json() | {"page": str(page)}
