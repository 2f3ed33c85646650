"""The command `semraft diagnose`."""

import sys
from dataclasses import dataclass, field
from json import dumps
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import tyro
from tyro.conf import Positional

from semraft.cli import fast_imports
from semraft.cli.options import Json, Names, Overwrite, UnscaledMask
from semraft.storage.identity import Identity, identify_inputs
from semraft.storage.output_file import OutputFile
from semraft.storage.output_places import require_writable_folder
from semraft.storage.paths import expand_home
from semraft.storage.suffixes import PAGES, require_format
from semraft.system.notices import warn

if TYPE_CHECKING:
    from semraft.cli.diagnose_paths import Targets
    from semraft.results.diagnosis.diagnose import Diagnosis


def diagnose(
    paths: Positional[Annotated[tuple[str, ...], tyro.conf.arg(metavar="RUN|CHECKPOINT ...")]],
    /,
    against: Annotated[Path | None, tyro.conf.arg(metavar="RUN")] = None,
    out: Annotated[Path | None, tyro.conf.arg(metavar="FILE.html")] = None,
    json: Json = False,
    checks: bool = False,
    images: Annotated[tuple[Path, Path] | None, tyro.conf.arg(metavar="FIRST SECOND")] = None,
    experiments: bool = False,
    jobs: int | None = None,
    ray: Annotated[str, tyro.conf.arg(metavar="ADDRESS")] = "",
    device: str = "",
    data_root: Annotated[str, tyro.conf.arg(name="data.root", metavar="ROOT")] = "",
    overwrite: Overwrite = False,
    unscaled_mask: UnscaledMask = None,
    names: Names = "",
) -> int:
    """Report the outcome and the symptoms of a run, and find the cause of a failure by experiment.

    In checkpoints of RAFT and SEA-RAFT, also from other training code, the upsampling is checked. The
    curves of such code are measured, but get no outcome and no cause.

    Args:
        paths: Runs, finished or not, studies, files of weights or curves, or folders of these. Several runs
            get one line each, and the checkpoints of one training run are compared in the order of steps.
        against: A healthy run to compare with, ideally with the same seed.
        out: The HTML page to write. Default: RUN/diagnosis.html.
        checks: Also list the values of the invariants that were checked.
        images: Two frames on which the checkpoints are measured. Default: synthetic frames.
        experiments: Repeat the steps in which the run failed, once unchanged and then with one change each,
            in RUN/experiments. The same command resumes. In a study, one failed seed per variant is examined.
        jobs: Number of experiments to train in parallel. Default: as for `semraft study run`.
        ray: Address of a Ray cluster for the experiments, which shares the run's folder.
        device: The device of the experiments. Default: the run's setting.
        data_root: The folder of the data for the experiments, if it has moved.
    """
    from semraft.cli.diagnose_paths import find_targets

    if not paths:
        raise ValueError("pass the folder of a run, or one or more checkpoints")
    if out is not None:
        require_format(out, {"a page": PAGES}, ". `semraft report` writes tables and figures")
        OutputFile(out, "report", overwrite).check()
    targets = find_targets(paths)
    only = Path(expand_home(paths[0])) if len(paths) == 1 else None
    if images is not None and only is None:  # Frames ask for the last checkpoint of each run that is named.
        targets.checkpoints += [name for name in paths if Path(expand_home(name)) in targets.runs]
    if images is not None and not targets.checkpoints:
        folder = (targets.runs or [Path("RUN")])[0] / "checkpoints"
        raise ValueError(f"--images is for checkpoints: pass {folder} or a file in it")
    if not targets.runs and (against or out or checks or experiments):
        remedy = "remove them" + ", or draw and compare the curves with `semraft report`" * bool(
            targets.curves
        )
        raise ValueError(f"--against, --out, --checks and --experiments need a run of semraft: {remedy}")
    if unscaled_mask is not None and not targets.checkpoints:
        raise ValueError("--unscaled-mask is for the checkpoints of other code: remove it")
    is_single = only is not None and targets.runs == [only]
    if out is not None and not is_single:
        named = f"{only} is a folder of runs" if only else "there are several paths"
        raise ValueError(f"--out writes a single page, but {named}: pass a single run")
    settings = {name: value for name, value in (("device", device), ("data.root", data_root)) if value}
    if (settings or ray or jobs is not None) and not experiments:
        raise ValueError("--jobs, --ray, --device and --data.root apply to experiments: add --experiments")
    if against is not None:
        from semraft.results.diagnosis.record import read_record

        read_record(against)  # A wrong --against is one error, before any experiment.
    is_complete = not experiments or _run_experiments(targets.runs, settings, jobs, ray)
    if is_single:
        _print_run(targets.runs[0], against, out, json, checks, overwrite)
        return 0 if is_complete else 1
    output = _Output(unreadable=dict(targets.missing))
    if targets.runs:
        _add_runs(output, only, targets.runs, against, checks, experiments, overwrite)
    if targets.curves:
        _add_curves(output, targets.curves, names, [Path(expand_home(path)) for path in paths])
    if targets.checkpoints:
        _add_checkpoints(output, targets, images, unscaled_mask)
    output.show(json)
    return 0 if is_complete and not output.unreadable.keys() - targets.beside_runs else 1


def _run_experiments(runs: list[Path], settings: dict[str, str], jobs: int | None, ray: str) -> bool:
    with fast_imports():
        from semraft.studies.experiments import run_experiments

    return run_experiments(runs, settings, jobs, ray)


@dataclass(kw_only=True, slots=True)
class _Output:
    """The results for several runs and checkpoints, as text and as JSON."""

    unreadable: dict[str, str]
    """The reason why each skipped path is unusable."""
    blocks: list[str] = field(default_factory=list)
    entries: dict[str, Any] = field(default_factory=dict)

    def show(self, json: bool) -> None:
        for reason in self.unreadable.values():
            print(f"! skipped: {reason}", file=sys.stderr)
        if json:
            print(dumps(self.entries | {"unreadable": self.unreadable}, indent=2))
        elif self.blocks:
            print("\n\n".join(self.blocks))


def _print_run(
    run: Path, against: Path | None, out: Path | None, json: bool, checks: bool, overwrite: bool
) -> None:
    from semraft.results.report.diagnosis_section import as_text

    diagnosis, page = _diagnose_one(run, against, overwrite, out)
    if json:
        print(dumps(_as_json(diagnosis, page), indent=2))
    else:
        print(as_text(diagnosis, checks) + (f"\n\npage: {page.resolve()}" if page else ""))
    if page is None:
        warn(f"there is no page, because {run} is read-only: pass --out FILE.html to write it elsewhere")


def _diagnose_one(
    run: Path, against: Path | None, overwrite: bool, out: Path | None = None
) -> tuple[Diagnosis, Path | None]:
    """Diagnose a run, write its page, and return both. A read-only run gets a page only with `out`."""
    from semraft.results.diagnosis import diagnose
    from semraft.results.report.diagnosis_section import write_page

    diagnosis, page = diagnose.diagnose(run, against), out or run / "diagnosis.html"
    if out is None:
        try:
            require_writable_folder(run)
        except ValueError:
            return diagnosis, None
    # The comparison is only one section, so a page with another one is kept without stopping the diagnosis.
    compared = {"another compared run": identify_inputs([against], page).popitem()[1]} if against else {}
    output = OutputFile(page, "report", overwrite, Identity(data=identify_inputs([run], page) | compared))
    output.check(run)
    with output.writing():
        write_page(diagnosis, page)
    return diagnosis, page


def _add_runs(
    output: _Output,
    folder: Path | None,
    runs: list[Path],
    against: Path | None,
    checks: bool,
    experiments: bool,
    overwrite: bool,
) -> None:
    """Diagnose several runs. A corrupt run is skipped."""
    from semraft.results.report.diagnosis_section import as_text, overview
    from semraft.storage.records import DamagedFile

    results = []
    for run in runs:
        try:
            results.append(_diagnose_one(run, against, overwrite))
        except DamagedFile as error:
            output.unreadable[str(run)] = str(error)
    diagnoses = [diagnosis for diagnosis, _ in results]
    output.entries["runs"] = [_as_json(*result) for result in results]
    for diagnosis in diagnoses:
        if checks or (experiments and diagnosis.experiments and diagnosis.experiments.results):
            output.blocks.append(as_text(diagnosis, checks))
    output.blocks.append(overview(folder, diagnoses))


def _add_curves(output: _Output, files: list[Path], names: str, roots: list[Path]) -> None:
    from semraft.results.analysis.foreign_runs import load_curves
    from semraft.results.report.curve_diagnosis import curves_to_json, describe_curves

    runs = load_curves(files, names, roots)
    output.entries.setdefault("runs", []).extend(map(curves_to_json, runs))
    output.blocks.append(describe_curves(runs))


def _add_checkpoints(
    output: _Output, targets: Targets, images: tuple[Path, Path] | None, unscaled_mask: UnscaledMask
) -> None:
    """Diagnose the checkpoints. An unusable one is skipped, unless nothing else was asked for."""
    with fast_imports():
        from semraft.cli.diagnose_checkpoints import as_json, as_text, diagnose_checkpoints

    diagnoses, unreadable = diagnose_checkpoints(targets.checkpoints, images, unscaled_mask)
    if (
        unreadable
        and len(targets.checkpoints) == 1
        and not (targets.runs or targets.curves or targets.missing)
    ):
        raise ValueError(unreadable[targets.checkpoints[0]])
    output.unreadable |= unreadable
    output.entries["checkpoints"] = [as_json(diagnosis) for diagnosis in diagnoses]
    if diagnoses:
        output.blocks.append(as_text(diagnoses, images))


def _as_json(diagnosis: Diagnosis, page: Path | None) -> dict[str, Any]:
    return diagnosis.to_json() | {"page": page and str(page)}
