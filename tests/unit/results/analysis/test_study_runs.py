"""A study gets its summary wherever it has trained, and whichever weights and steps its variants have."""

import pytest

from semraft.config import changed, to_json
from semraft.results.analysis.caveats import warning_texts
from tests.unit.results.analysis.fake_runs import make_config
from tests.unit.results.analysis.fake_studies import write_study
from tests.unit.results.summaries import summarize_study


def starting_from(weights, recipe="base"):
    return changed(make_config(recipe), model={"weights": weights})


def test_variants_may_start_from_runs_whose_names_hold_one_of_the_seeds(tmp_path):
    configs = {(name, seed): starting_from(f"runs/{name}-seed0") for name in ("base", "b") for seed in (0, 1)}
    write_study(tmp_path, configs)
    assert summarize_study(tmp_path)[1]["variants"] == {"base": [0, 1], "b": [0, 1]}


@pytest.mark.parametrize("start", ["base-seed0", "base-seed{}"])
def test_a_study_with_a_start_may_move_between_its_runs(start, tmp_path):
    places = {("base", 0): "old", ("semantic", 0): "new", ("base", 1): "new", ("semantic", 1): "new"}
    configs = {}
    (tmp_path / "jobs").mkdir()
    for (name, seed), place in places.items():
        weights = f"/{place}/start/runs/{start.format(seed)}/checkpoints/last.pt"
        configs[name, seed] = starting_from(weights, name)
        (tmp_path / "jobs" / f"{name}-seed{seed}.json").write_text(to_json(starting_from("start", name)))
    write_study(tmp_path, configs, start={})
    _, summary = summarize_study(tmp_path)
    assert summary["variants"] == {"base": [0, 1], "semantic": [0, 1]}
    assert "model.weights" not in summary["verdict"]["results"][0]["differs"]


def test_a_variant_is_compared_only_with_a_reference_of_its_length(tmp_path):
    lengths = {"base": 400, "semantic": 400, "long": 600, "long-semantic": 600}
    configs = {(name, 0): changed(make_config(name), optim={"steps": lengths[name]}) for name in lengths}
    write_study(tmp_path, configs, against={"long-semantic": "long"})
    compared = {(entry["variant"], entry["against"]) for entry in summarize_study(tmp_path)[1]["comparisons"]}
    assert compared == {("semantic", "base"), ("long-semantic", "long")}


def test_a_warning_names_the_variant_whose_length_prevents_its_verdict(tmp_path):
    lengths = {"base": 400, "semantic": 400, "long": 600}
    configs = {(name, 0): changed(make_config(name), optim={"steps": lengths[name]}) for name in lengths}
    write_study(tmp_path, configs)
    [warning] = [text for text in warning_texts(summarize_study(tmp_path)[1]) if "no verdict" in text]
    assert all(word in warning for word in ('"long"', "600", '"base"', "400"))
