"""The pair on the report's first screen."""

import shutil

import numpy as np
import pytest

from semraft.analysis.runs import load_run
from semraft.analysis.summary import compare
from semraft.report.highlight import choose_highlight
from tests.unit.analysis.fake_runs import SPLIT, make_pair, make_study


@pytest.mark.parametrize(("error_px", "chosen"), [(0.5, "s/007"), (20, "s/008")])
def test_a_gain_that_the_color_scale_would_hide_is_not_chosen(tmp_path, error_px, chosen):
    """The variant gains most on s/007, and slightly less on s/008."""
    study = make_study(tmp_path, {"base": (0, 0, 0), "better": (-0.3, -0.31, -0.29)})
    for run in (study / "runs").iterdir():
        shutil.rmtree(run / "pairs")
        (run / "pairs" / SPLIT).mkdir(parents=True)
        np.savez(run / "pairs" / SPLIT / "007.npz", **make_pair("s/007", error_px))
        np.savez(run / "pairs" / SPLIT / "008.npz", **make_pair("s/008", 0.5))
    runs = [load_run(run) for run in sorted((study / "runs").iterdir())]
    assert choose_highlight(runs, compare(runs, {}, "base")).id == chosen
