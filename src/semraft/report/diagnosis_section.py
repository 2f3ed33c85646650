"""The pages of a diagnosis: one for the terminal, and one of HTML with curves."""

import textwrap
from collections.abc import Iterator, Sequence
from pathlib import Path

import numpy as np

from semraft.diagnosis.causes import CAUSES
from semraft.diagnosis.diagnose import Diagnosis
from semraft.diagnosis.record import Series
from semraft.diagnosis.run_diff import Comparison
from semraft.report.figures import Chart, Curve, Mark, make_chart
from semraft.report.page import write_html

WIDTH = 96
"""Characters of a line of the terminal's page; commands are never broken."""
OWN, THIRD = 0, 2
"""Colours: this run, and the first of what only this run has; 1 is the run beside it."""
LENGTHS, ERRORS = ("length_px", "true_length_px"), ("epe_px", "first_epe_px")
"""Quantities of a pulse that are shown as quotients."""
NOTHING = Series(steps=np.empty(0, np.int64), values={})
MAX_DIFFERENCES = 8
"""Of quantities that differed before errors parted, so many are listed."""


def as_text(diagnosis: Diagnosis) -> str:
    """The page of the terminal: state, likeliest cause, a command to settle it, and all other causes."""
    blocks = [_head(diagnosis)]
    for cause in diagnosis.likely:
        facts = [
            *(f"+ {text}" for text in cause.evidence_for),
            *(f"- {text}" for text in cause.evidence_against),
        ]
        block = _block(f"{cause.title} - {cause.weight}", [cause.means, *facts])
        blocks.append(f"{block}\n  $ {cause.experiment}")
    if diagnosis.against:
        title, *lines = beside(diagnosis.against)
        blocks.append(_block(title, lines))
    if passed := [f"{cause.title}: {'; '.join(cause.evidence_against)}" for cause in diagnosis.ruled_out]:
        blocks.append(_block("Ruled out", passed))
    if diagnosis.not_judged:
        names = ", ".join(cause.title for cause in diagnosis.not_judged)
        blocks.append(_wrapped(f"Not judged, as its files lack the numbers: {names}"))
    return "\n\n".join(blocks)


def state_of(diagnosis: Diagnosis) -> str:
    """The run's state in one sentence."""
    record, verdict = diagnosis.record, diagnosis.verdict
    since = f" since step {verdict.first_step}" if verdict.first_step is not None else ""
    return f"{verdict.state}{since} (step {record.last_step} of {record.config.optim.steps})"


def beside(against: Comparison) -> Iterator[str]:
    """Differences from the run that went well, a sentence each."""
    yield f"Beside {against.name}"
    if not against.shared_lines:
        yield "no line of pulse.jsonl of both is of the same step: nothing to compare"
    elif against.other_batches_from is None:
        yield f"the same batches at all {against.shared_lines} lines of both: steps are compared in pairs"
    else:
        yield f"other batches from step {against.other_batches_from} on"
    for field, (own, other) in against.settings.items():
        yield f"{field}: {own}, there {other}"
    if against.parted:
        yield (
            f"errors part at step {against.parted.step} (p {against.parted.p:.1g}) and are "
            f"{against.parted.rise_frac:+.0%} from there"
        )
    else:
        yield "its errors do not credibly rise above the other's"
    for found in against.earlier[:MAX_DIFFERENCES]:
        yield f"{found.quantity} differs from step {found.step}: {found.own:.3g}, there {found.other:.3g}"
    if (more := len(against.earlier) - MAX_DIFFERENCES) > 0:
        yield f"and {more} more"


def _head(diagnosis: Diagnosis) -> str:
    lines = [f"{diagnosis.run.resolve().name}: {state_of(diagnosis)}"]
    lines += [_wrapped(f"! {text}") for text in diagnosis.notes]
    if symptom := diagnosis.first_symptom:
        text = f"{symptom.name.replace('-', ' ')} at step {symptom.first_step}: {symptom.evidence}"
        lines.append(_wrapped(f"First symptom {text}"))
    elif diagnosis.likely:
        lines.append("First symptom none so far: no error shows it")
    if diagnosis.likely:
        likeliest = diagnosis.likely[0]
        text = f"{likeliest.title}, {likeliest.weight}: {likeliest.evidence_for[0]}"
        lines.append(_wrapped(f"Likely cause  {text}"))
        lines.append(f"To settle it  {likeliest.experiment}")
        lines.append(_wrapped(f"              {likeliest.settles}"))
    elif diagnosis.verdict.state == "healthy":
        lines.append("Nothing speaks against it so far.")
    return "\n".join(lines)


def _block(title: str, lines: Sequence[str]) -> str:
    return "\n".join([title, *(_wrapped(line, "  ") for line in lines)])


def _wrapped(text: str, indent: str = "") -> str:
    further = indent + "  " if text[:1] in "+-!" or indent else " " * 14
    return textwrap.fill(text, WIDTH, initial_indent=indent, subsequent_indent=further)


def write_page(diagnosis: Diagnosis, out: Path) -> None:
    """Writes the page of HTML."""
    names = _names(diagnosis)
    values = {
        "title": f"diagnosis of {names[0]}",
        "state": state_of(diagnosis),
        "diagnosis": diagnosis,
        "names": names,
        "charts": list(charts(diagnosis)),
        "beside": list(beside(diagnosis.against)) if diagnosis.against else [],
    }
    write_html(out, "diagnosis.html.jinja", values, extra=("diagnosis.css",))


def _names(diagnosis: Diagnosis) -> list[str]:
    """The names of the run and of the one beside it."""
    return [diagnosis.run.resolve().name, *([diagnosis.against.name] if diagnosis.against else [])]


def charts(diagnosis: Diagnosis) -> Iterator[Chart]:
    """The curves that the diagnosis goes by, with the first symptom marked in each."""
    record, names = diagnosis.record, _names(diagnosis)
    records = [record, *([diagnosis.other] if diagnosis.other else [])]
    pulses = [found.pulse for found in records]
    likeliest = next(iter(diagnosis.likely), None)
    quantity = CAUSES[likeliest.name].quantities[0] if likeliest and likeliest.is_broken else ""
    # Without pulse.jsonl both lengths stand in as 1: nothing to draw.
    known = [part if (part.get("length_px") != 1).any() else NOTHING for part in pulses]
    wanted = [
        (quantity.replace("_", " "), "", "", _by_run(names, pulses, quantity)),
        ("error on training batches", "epe", "", _by_run(names, pulses, "epe_px")),
        ("length of flow over the truth's", "", "1 is right", _by_run(names, known, *LENGTHS)),
        (
            "last refinement's error over the first's",
            "",
            "below 1 is better",
            _by_run(names, pulses, *ERRORS),
        ),
        ("part of the gradient", "", "per cent", _of_health(record.health, "share_pct_")),
        ("length of a step over the weights'", "", "", _of_health(record.health, "moved_")),
    ]
    for split in record.validation:
        scored = [found.validation.get(split, NOTHING) for found in records]
        wanted.append((f"validation on {split}", "epe", "", _by_run(names, scored, "epe")))
    marks = []
    if symptom := diagnosis.first_symptom:
        marks = [Mark(symptom.first_step, f"first symptom: {symptom.name.replace('-', ' ')}", OWN)]
    elif diagnosis.verdict.first_step is not None:
        marks = [Mark(diagnosis.verdict.first_step, diagnosis.verdict.causes[0].name, OWN)]
    for title, metric, unit, curves in wanted:
        if chart := make_chart(title, "step", metric, [curve for curve in curves if curve.x.size], marks):
            yield chart._replace(unit=unit or chart.unit)


def _by_run(names: Sequence[str], series: Sequence[Series], over: str, under: str = "") -> list[Curve]:
    """A quantity of each run, or its quotient with another one."""
    curves = []
    for color, (name, part) in enumerate(zip(names, series, strict=True)):
        steps, values = part.known(over)
        if under:
            steps, above, below = part.finite(over, under)
            steps, values = steps[below > 0], above[below > 0] / below[below > 0]
        curves.append(Curve(name, color, steps, values))
    return curves


def _of_health(health: Series, prefix: str) -> list[Curve]:
    names = [name for name in health.values if name.startswith(prefix)]
    return [
        Curve(name.removeprefix(prefix), color, steps, values)
        for color, name in enumerate(names, THIRD)
        for steps, values in [health.known(name)]
    ]


# Names of release 0.1.0.
MOST_DIFFERENCES = MAX_DIFFERENCES
