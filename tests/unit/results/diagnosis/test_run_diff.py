"""The comparison of a run with a healthy reference run."""

from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

import numpy as np

from semraft.config import LossConfig, OptimConfig, TermConfig
from semraft.results.diagnosis.record import Line
from semraft.results.diagnosis.run_diff import FALSE_ALARM, compare_records, settings
from tests.unit.results.diagnosis.made_runs import CONFIG, ONSET, health, pulse, record_of, set_from

WORSE = {"epe_px": 1.25, "first_epe_px": 1.25, "l1_px": 1.25, "flow_loss": 1.25}


def test_errors_part_where_one_was_made_worse(tmp_path: Path) -> None:
    """The error rises by a quarter, which is less than the twofold variation between batches."""
    good = record_of(tmp_path / "good", pulses=pulse(noise=1), healths=health())
    bad = record_of(tmp_path / "bad", pulses=pulse(WORSE, noise=2), healths=health(moved=3))
    found = compare_records(bad, good, "good")
    assert found.other_batches_from is None
    assert found.shared_lines == 120
    assert found.parted is not None
    assert abs(found.parted.step - ONSET) <= 5
    assert found.parted.p < FALSE_ALARM
    assert abs(found.parted.rise_frac - 0.25) < 0.05


def test_healthy_runs_do_not_part(tmp_path: Path) -> None:
    good = record_of(tmp_path / "good", pulses=pulse(noise=1))
    for noise in range(2, 7):
        other = record_of(tmp_path / f"other{noise}", pulses=pulse(noise=noise))
        assert compare_records(other, good, "good").parted is None


def test_other_batches_are_noticed(tmp_path: Path) -> None:
    good = record_of(tmp_path / "good", pulses=pulse(noise=1), healths=health())
    shuffled = np.random.default_rng(0).permutation(np.array([line["true_length_px"] for line in pulse()]))
    lines = [
        line | {"true_length_px": float(length)} for line, length in zip(pulse(WORSE), shuffled, strict=True)
    ]
    other = record_of(tmp_path / "other", pulses=lines, healths=health(moved=3, share_pct=40))
    found = compare_records(other, good, "good")
    assert found.other_batches_from == 1
    spoiled = record_of(
        tmp_path / "spoiled", pulses=set_from(pulse(), between_classes_frac=0.2), healths=health(moved=3)
    )
    found = compare_records(spoiled, good, "good")
    assert found.other_batches_from == ONSET


def times(lines: Iterable[Line], factor: float, *names: str, since: int = 1) -> list[Line]:
    """Return the lines with some quantities scaled from a given step on."""
    return [line | {name: line[name] * factor for name in names if line["step"] >= since} for line in lines]


def test_the_place_is_the_first_line_that_parted(tmp_path: Path) -> None:
    good = record_of(tmp_path / "good", pulses=pulse(noise=1))
    bad = record_of(tmp_path / "bad", pulses=pulse({"epe_px": 8.0}, noise=2))
    found = compare_records(bad, good, "good").parted
    assert found is not None
    assert found.step == ONSET
    for_a_while = times(pulse({"epe_px": 2.0}, noise=2), 0.2, "epe_px", since=85)
    assert compare_records(record_of(tmp_path / "back", pulses=for_a_while), good, "good").parted is None


def test_errors_on_other_batches_part_too(tmp_path: Path) -> None:
    good = record_of(tmp_path / "good", pulses=pulse(noise=1))
    for name, factor, parts in (("bad", 2.2, True), ("well", 1.0, False)):
        lines = times(pulse({"epe_px": factor}, noise=2), 1.01, "epe_px", "true_length_px")
        found = compare_records(record_of(tmp_path / name, pulses=lines), good, "good")
        assert found.other_batches_from == 1
        assert (found.parted is not None) == parts
        assert found.parted is None or abs(found.parted.step - ONSET) <= 5


def test_since_when_batches_are_others(tmp_path: Path) -> None:
    good = record_of(tmp_path / "good", pulses=pulse())
    for name, lines, since in (
        ("rounded", times(pulse(), 1 + 1e-6, "true_length_px"), None),
        ("two", set_from(set_from(pulse(), between_classes_frac=0.2), onset=90, trusted_frac=0.5), ONSET),
        ("unknown", [{"step": line["step"], "epe_px": line["epe_px"]} for line in pulse()], 1),
    ):
        other = record_of(tmp_path / name, pulses=lines)
        assert compare_records(other, good, "good").other_batches_from == since


def test_settings_that_differ_are_written_as_one_types_them() -> None:
    terms = (TermConfig(name="matching", weight=0.5), TermConfig(name="census", share=0.2))
    other = replace(
        CONFIG,
        recipe="fault-learning-rate",
        altered=("learning-rate@3",),
        loss=LossConfig(terms=terms),
        optim=OptimConfig(steps=120, learning_rate=1e-3),
    )
    assert settings(CONFIG, other) == {
        "altered": ("none", "learning-rate@3"),
        "loss.terms": ("matching:0.5", "matching:0.5 census:share=0.2"),
        "optim.learning_rate": ("0.002", "0.001"),
    }
    bare = replace(CONFIG, loss=LossConfig())
    assert settings(bare, CONFIG) == {"loss.terms": ("none", "matching:0.5")}
