"""Each number and step that `diagnose` states of other code's curves is true of the logged values."""

import math
import re
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from semraft.results.analysis.curve_answer import describe_foreign_runs
from semraft.results.analysis.foreign_runs import load_curves
from semraft.results.analysis.run_outcomes import describe_facts
from semraft.results.report.curve_diagnosis import describe_curves
from semraft.runs.event_file import EventFile
from semraft.runs.foreign.curves import find_curve_files

NAMES = {
    "epe": "EPE on training batches",
    "1px": "1 px accuracy on training batches",
    "flow_loss": "flow_loss on training batches",
    "kitti-epe": "EPE on kitti",
    "val/fl": "Fl on val",
}
SHAPES = {
    "healthy": lambda after: 0 * after,
    "jump": lambda after: 3.0 * (after > 0),
    "ramp": lambda after: 4 * after,
    "hump": lambda after: 2.0 * ((after > 0) & (after < 0.1)),
}
"""The relative rise by the fraction of the curve that has passed since its onset."""


@st.composite
def curves(draw):
    """Draw the steps and the errors of a curve, and whether it must end worse, if that is sure."""
    count = draw(st.sampled_from([1, 2, 3, 8, 20, 60, 250]))
    steps = draw(st.sampled_from([1, 100, 5000])) * (draw(st.integers(0, 1)) + np.arange(count))
    progress = np.arange(count) / count
    shape = draw(st.sampled_from(list(SHAPES)))
    noise = draw(st.sampled_from([0, 0.02, 0.2]))
    factors = np.random.default_rng(draw(st.integers(0, 999))).lognormal(0, noise, count)
    rise = SHAPES[shape]((progress - draw(st.floats(0.1, 0.7))).clip(0))
    errors = 5 * (1 + np.exp(-10 * progress)) * (1 + rise) * factors
    undefined = draw(st.sampled_from([0, 0, 0, 1, count // 3, count]))
    errors[count - undefined :] = math.nan
    is_sure = count >= 20 and noise < 0.1 and not undefined
    return steps.tolist(), errors, shape in ("jump", "ramp") if is_sure else None


def check_line(line, logged, is_share):
    """Check what is stated of one curve."""
    finite = {step: value for step, value in logged.items() if math.isfinite(value)}
    undefined = [str(step) for step in logged if step not in finite]
    assert re.findall(r"not finite from step (\d+)", line) == undefined[:1]
    stated = re.findall(r"(first|best|last) ([\d.-]+)( px| %|)(?: at step (\d+))?", line)
    assert [name for name, *_ in stated] == ["first", "best", "last"] * bool(finite)
    if not finite:
        return
    errors = {step: 1 - value if is_share else value for step, value in finite.items()}
    values = list(errors.values())
    width = int(next(iter(re.findall(r"medians of (\d+)", line)), 1))
    first, best, last = median(values[:width]), errors[int(stated[1][3])], median(values[-width:])
    for (_, number, unit, step), error in zip(stated, (first, best, last), strict=True):
        assert unit == ("" if "loss" in line else " px" if "EPE" in line else " %")
        rounding = 0.5001 * 10 ** -len(number.partition(".")[2])
        assert float(number) == pytest.approx(100 * (1 - error) if is_share else error, abs=rounding)
        assert not step or errors[int(step)] == error
    assert best <= min(first, last)
    assert best in {median(values[at : at + width]) for at in range(len(values) - width + 1)}
    assert width > 1 or best == min(values)
    if dates := re.search(r"worse from step (\d+) on, last healthy at step (\d+)", line):
        worse_step, healthy_step = map(int, dates.groups())
        assert {worse_step, healthy_step} <= errors.keys()
        assert healthy_step < worse_step
        assert last > 1.1 * best
        assert median(error for step, error in errors.items() if step >= worse_step) > best


@pytest.mark.extended
@settings(max_examples=100, deadline=None, derandomize=True)
@given(st.dictionaries(st.sampled_from(list(NAMES)), curves(), min_size=1))
def test_each_stated_number_and_step_is_true(drawn):
    logged = {}
    with TemporaryDirectory() as folder:
        file = EventFile(Path(folder), first_step=0)
        for tag, (steps, errors, _) in drawn.items():
            values = np.float32(1 - errors / 100 if tag == "1px" else errors).tolist()
            logged[tag] = dict(zip(steps, values, strict=True))
            for step, value in logged[tag].items():
                file.add_scalar(tag, value, step)
        file.close()
        (run,) = load_curves(find_curve_files(Path(folder)))
    lines = " ".join(describe_curves([run]).partition("\n\n")[0].split()).split(" - ")
    answer = describe_foreign_runs([describe_facts(run, "v1")], {})
    for tag, (*_, ends_worse) in drawn.items():
        (line,) = (line for line in lines if line.startswith(NAMES[tag]))
        check_line(line, logged[tag], is_share=tag == "1px")
        assert ends_worse in (None, "worse" in line)
        cited = " ".join(sentence for sentence in answer if NAMES[tag] in sentence)
        assert ("got worse" in cited, "not finite" in cited) == ("worse" in line, "not finite" in line)
        assert ("rose" in cited) == ("had passed" in line)
