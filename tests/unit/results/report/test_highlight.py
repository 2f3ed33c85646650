"""The pair on the report's first screen."""

import numpy as np

from semraft.results.report.highlight import choose_highlight
from semraft.results.report.pair_pictures import pair_pictures
from tests.unit.results.analysis.fake_runs import IDS, SPLIT, make_pair, make_study
from tests.unit.results.summaries import summarize_study


def test_the_pair_with_the_most_classes_is_shown_with_its_predicted_classes(tmp_path):
    study = make_study(tmp_path, {"base": (0,), "heads": (0.1,)}, scenes=2)
    varied, plain = make_pair(IDS[0]), make_pair(IDS[1])
    plain["labels1"][:] = 0
    for run in (study / "runs").iterdir():
        for name, pair in (("scene_000003", varied), ("scene_000011", plain)):
            found = {"found_labels1": pair["labels1"]} if "heads" in run.name else {}
            np.savez(run / "pairs" / SPLIT / f"{name}.npz", **pair, **found)
    highlight = choose_highlight(list(pair_pictures(*summarize_study(study))))
    assert highlight.id == IDS[0]
    captions = [picture.caption for picture in highlight.given]
    assert captions[::2] == ["Frame 1", "Ground truth", "Labels of frame 1"]
    assert captions[1::2] == ["Flow of base seed 0", "Flow of heads seed 0", "Classes of heads seed 0"]
