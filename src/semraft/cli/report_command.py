"""The command `semraft report`."""

from itertools import chain
from pathlib import Path
from typing import Annotated

import tyro
from tyro.conf import Positional

from semraft.cli.options import Names, Overwrite
from semraft.config.figures import FigureFlags, FigureOptions
from semraft.runs.study_layout import STUDY
from semraft.storage.output_file import open_output
from semraft.storage.paths import is_same_path


def report(
    runs: Positional[tuple[Path, ...]],
    /,
    out: Annotated[Path | None, tyro.conf.arg(metavar="PATH")] = None,
    without_pictures: Annotated[tuple[str, ...], tyro.conf.arg(metavar="SPLIT ...")] = (),
    metric: Annotated[str, tyro.conf.arg(metavar="NAME")] = "",
    step: int | None = None,
    overwrite: Overwrite = False,
    names: Names = "",
    details: bool = False,
    figure: FigureFlags = FigureOptions(),
) -> None:
    """Compare runs and write a self-contained HTML report, tables of their scores, or a figure.

    Args:
        runs: Run directories, folders of runs, studies, or the curves of other training code from TensorBoard
            or ClearML. The first run's variant is the base.
        out: The file to write: a page (.html), tables (.csv, .md or .tex), or a figure of the curves (.pdf,
            .svg or .png). Default: report.html.
        without_pictures: Validation sets whose images must not be shared, such as `kitti`. Their scores are
            still shown.
        metric: The metric that decides the verdict, such as `epe_moving` or `fl`. A study sets its own.
            Default: epe.
        step: Compare the validations at this step instead of the last ones. A run that failed later is still
            marked. A step that was chosen after looking at the curves is not a fair test.
        details: Print the setup, all scores and the statistics instead of the short summary.
    """
    from semraft.results.report.report import write_report
    from semraft.runs.code import find_outdated
    from semraft.runs.foreign.curves import find_curve_files
    from semraft.runs.foreign.files import find_own_runs
    from semraft.studies.own_page import refresh_page

    file = out or Path("report.html")
    options = {"without_pictures": sorted(without_pictures), "metric": metric, "step": step, "names": names}
    options |= vars(figure)
    # A study has no answer after an edit, and that page must not replace the one with the answer.
    edits = {f"the study's {name}:": "edited" for run in runs for name in chain(*find_outdated(run).values())}
    read = [part for run in runs for part in find_own_runs(run) or find_curve_files(run)]
    with open_output(file, "report", runs, overwrite, options=options, code=edits, contents=read).writing():
        print(
            write_report(
                list(runs), file, without_pictures, metric or None, step, details, names=names, figure=figure
            )
        )
    if len(runs) == 1 and (runs[0] / STUDY).is_file() and not is_same_path(file, runs[0] / "report.html"):
        refresh_page(runs[0], without_pictures)
    print(f"report: {file.resolve()}")
