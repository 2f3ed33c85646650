"""`report` and `diagnose` read the TensorBoard folders and CSV exports of RAFT's training script."""

import csv
import json
import math
import re
from pathlib import Path

import pytest
from torch.utils.tensorboard import SummaryWriter

from semraft.cli.main import run
from semraft.results.analysis.curve_facts import find_facts
from semraft.results.analysis.foreign_runs import load_curves
from semraft.results.report.viewer import Pages
from semraft.runs.foreign.curves import find_curve_files
from semraft.system.notices import SemraftWarning

STEPS = range(5000, 100001, 5000)
SLOPES = {"base": 0, "v1": 1e-4}


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def values_at(step, slope=0.0, seed=0):
    error = 2.2 + seed / 100 + 5000 / step + slope * max(0, step - 55000)
    return {"epe": error / 2, "1px": 1 / error, "kitti-epe": error, "kitti-f1": 3 * error}


def write_events(folder, slope=0.0, seed=0, steps=STEPS, time_s=1e9, change=dict, purge_step=None, **options):
    with SummaryWriter(folder, purge_step=purge_step, filename_suffix=f".{time_s}") as writer:
        for step in steps:
            for tag, value in change(values_at(step, slope, seed)).items():
                writer.add_scalar(tag, value, step, walltime=time_s + step, **options)


def write_export(
    file, slope=0.0, tag="kitti-epe", row="{time},{step},{value}", header="Wall time,Step,Value"
):
    rows = [row.format(time=1e9 + step, step=step, value=values_at(step, slope)[tag]) for step in STEPS]
    Path(file).parent.mkdir(exist_ok=True, parents=True)
    Path(file).write_text("\n".join([header, *rows]), "utf-8")


def load(path="old"):
    return load_curves(find_curve_files(Path(path)))


def report(*arguments):
    assert run(["report", *arguments, "--out", "table.csv", "--overwrite"]) == 0
    return {row["variant"]: row for row in csv.DictReader(Path("table.csv").read_text("utf-8").splitlines())}


def diagnose(capsys):
    assert run(["diagnose", "old", "--json"]) == 0
    return [entry["first_step"] for entry in json.loads(capsys.readouterr().out)["runs"]]


def facts_of(path="old"):
    """Return the facts of the only run by set and metric."""
    (loaded,) = load(path)
    return {(facts["curve"], facts["metric"]): facts for facts in find_facts(loaded)}


@pytest.mark.extended
def test_three_seeds_show_their_divergence_but_get_no_verdict(capsys):
    for variant, slope in SLOPES.items():
        for seed in (0, 1, 2):
            write_events(f"old/{variant}-seed{seed}", slope, seed)
    assert diagnose(capsys) == [None] * 3 + [60000] * 3
    v1 = report("old")["v1"]
    assert (v1["epe_image_mean"], v1["epe_image_mean_difference"], v1["seeds"]) == ("6.760", "4.500", "3")
    assert v1["epe_image_mean_verdict"] == "no scores per scene"
    assert "Step 55000" in v1["warnings"]
    assert report("old", "--step", "50000")["v1"]["epe_image_mean"] == "2.310"
    assert run(["report", "old", "--out", "curves.html"]) == 0
    page = Path("curves.html").read_text("utf-8")
    assert "kitti-f1" in page
    assert capsys.readouterr().out.rpartition("Question")[2].count("no scores per scene") == 1
    assert not re.search(r"\b(sound|diverged|broke)\b", re.sub(r"(?s)<(script|style)>.*?</\1>", "", page))
    assert not any(claim in page for claim in ("same settings", "from scratch", "kitti-epe-pooled", "#map"))
    assert run(["report", "old", "--out", "curves.svg", "--steps", "0", "50000"]) == 0
    figure = Path("curves.svg").read_text("utf-8")
    assert "pooled" not in figure
    assert "3 got worse later" in figure


@pytest.mark.parametrize(("broken", "expected"), [([50000], None), (STEPS[9:], 50000)])
def test_only_a_loss_that_stays_undefined_dates_a_run(capsys, broken, expected):
    write_events("old")
    with SummaryWriter("old") as writer:
        for step in STEPS:
            writer.add_scalar("flow_loss", math.nan if step in broken else 1, step)
    assert diagnose(capsys) == [expected]
    assert facts_of()["train", "flow_loss"]["skipped"] == (expected is None)


def test_no_pixel_is_an_outlier_of_a_flow_that_is_not_finite():
    write_events("old/base-seed0")
    write_events("old/v1-seed0", steps=STEPS[:10])
    write_events(
        "old/v1-seed0", steps=STEPS[10:], time_s=2e9, change=lambda _: {"kitti-epe": math.nan, "kitti-f1": 0}
    )
    v1 = report("old")["v1"]
    assert v1["fl"] == ""
    assert "EPE on kitti is not finite, beginning at step 55000" in v1["answer"]
    assert "In base-seed0, no curve got worse" in v1["answer"]
    assert "Step 50000" in v1["warnings"]


def test_a_negative_placeholder_is_no_score():
    write_events("old", change=lambda values: {"kitti-epe": -1 if values["kitti-epe"] < 2.26 else 3})
    assert facts_of()["kitti", "epe_image_mean"]["levels"]["best"][1] == 3


def test_a_share_in_percent_is_only_drawn():
    write_events("old", change=lambda values: values | {"1px": 100 * values["1px"]})
    assert ("train", "1px") not in facts_of()
    assert "1px" in load()[0].notes[0]


@pytest.mark.parametrize(("high", "first_step"), [(range(546, 550), 546), (range(12, 550), 12), ([549], 549)])
def test_a_rise_at_either_end_of_a_long_curve_is_dated(rng, high, first_step):
    rows = (f"{step},{(40 if step in high else 2) * rng.lognormal(0, 0.1)}" for step in range(1, 550))
    Path("v1.csv").write_text("\n".join(["step,epe", *rows]), "utf-8")
    facts = facts_of("v1.csv")["train", "epe"]
    assert first_step - 2 <= facts["healthy_step"] < facts["worse_step"] == first_step
    assert facts["levels"]["last"][1] > 30


def test_validations_by_epoch_keep_their_own_axis():
    for variant, slope in SLOPES.items():
        with SummaryWriter(f"old/{variant}-seed0") as writer:
            for epoch, step in enumerate(STEPS, 1):
                writer.add_scalar("train/epe", values_at(step, slope)["epe"], step)
                writer.add_scalar("val/epe", values_at(step, slope)["epe"], epoch)
    assert {split: facts["worse_step"] for (split, _), facts in facts_of("old/v1-seed0").items()} == {
        "train": 60000,
        "val": 12,
    }
    assert "Step 11 " in report("old")["v1"]["warnings"]


def errors_of(loaded):
    return dict(zip(*loaded.curve("kitti", "epe_image_mean"), strict=True))


def expected_errors(steps, slope=0.0):
    return pytest.approx({step: values_at(step, slope)["kitti-epe"] for step in steps})


@pytest.mark.parametrize("purge_step", [None, 55000])
def test_a_restart_replaces_all_later_steps_even_of_the_tags_that_it_has_not_logged(purge_step):
    write_events("old", 1e-4, steps=STEPS[:16], change=lambda values: values | {"clean": 1})
    write_events("old", steps=STEPS[10:13], time_s=2e9, purge_step=purge_step, new_style=True)
    (loaded,) = load()
    assert errors_of(loaded) == expected_errors(STEPS[:13])
    assert loaded.final("sintel")[0] <= 55000
    assert list(map(errors_of, loaded.earlier_attempts)) == [expected_errors(STEPS[:16], 1e-4)]


@pytest.mark.parametrize("folder", ["old/v1-seed0", "old/v1-seed0/version_1"])
@pytest.mark.parametrize("steps", [STEPS[:4], STEPS[16:]], ids=["from the beginning", "after a gap"])
def test_a_start_that_continues_nothing_is_its_own_attempt(folder, steps):
    write_events("old/v1-seed0", steps=STEPS[:8], change=lambda values: values | {"clean": 1})
    write_events(folder, 1e-4, steps=steps, time_s=2e9)
    (loaded,) = load()
    assert errors_of(loaded) == expected_errors(steps, 1e-4)
    assert loaded.splits == ("kitti",)
    assert list(map(errors_of, loaded.earlier_attempts)) == [expected_errors(STEPS[:8])]


def test_a_start_continues_the_attempt_that_has_its_step():
    for time_s, steps in ((1e9, STEPS[:12]), (2e9, STEPS[:2]), (3e9, STEPS[12:])):
        write_events("old", seed=9 * (time_s == 2e9), steps=steps, time_s=time_s)
    (loaded,) = load()
    assert errors_of(loaded) == expected_errors(STEPS)
    assert [attempt.last_step for attempt in loaded.earlier_attempts] == [10000]


def test_scores_that_another_program_adds_are_no_restart():
    write_events("old", change=lambda values: {"epe": values["epe"]})
    for step in STEPS[:3]:
        write_events("old", steps=[step], time_s=2e9 + step, change=lambda it: {"kitti-epe": it["kitti-epe"]})
    (loaded,) = load()
    assert (errors_of(loaded), loaded.last_step) == (expected_errors(STEPS[:3]), 100000)
    assert not loaded.earlier_attempts


@pytest.mark.parametrize("has_times", [False, True])
@pytest.mark.parametrize(
    ("first", "second", "validated"),
    [
        (range(1000, 13000, 1000), range(11000, 31000, 1000), range(5000, 31000, 5000)),
        (range(1000, 31000, 1000), range(1000, 12000, 1000), [5000, 10000]),
        (range(1000, 31000, 1000), range(1000, 4000, 1000), []),
        (range(1000, 4000, 1000), range(1000, 12000, 1000), [5000, 10000]),
    ],
)
def test_one_table_may_hold_two_starts(has_times, first, second, validated):
    starts = [(step, start) for start, steps in enumerate((first, second), 1) for step in steps]
    rows = (
        f"{(1e9 + at) * has_times},{step},{start},{start if step % 5000 == 0 else ''}"
        for at, (step, start) in enumerate(starts)
    )
    Path("v1.csv").write_text("\n".join(["Wall time,Step,epe,kitti-epe", *rows]), "utf-8")
    (loaded,) = load("v1.csv")
    assert errors_of(loaded) == {step: 1 + (step >= second[0]) for step in validated}
    assert (loaded.last_step, len(loaded.earlier_attempts)) == (second[-1], 1)


def test_the_answer_and_the_diagnosis_name_an_abandoned_attempt(capsys):
    write_events("old/base-seed0")
    write_events("old/v1-seed0", 1e-4)
    write_events("old/v1-seed0", steps=STEPS[:8], time_s=2e9, seed=5)
    assert diagnose(capsys) == [None, None]
    assert run(["diagnose", "old"]) == 0
    assert "abandoned attempt 1 of v1-seed0, the EPE on kitti got worse" in capsys.readouterr().out
    last, earlier = report("old")["v1"]["answer"].split("abandoned attempt 1 of v1-seed0")
    assert "In base-seed0 and v1-seed0, no curve got worse" in last
    assert re.match(r", the EPE on kitti .*step 60000.* 6\.75 px", earlier)


def test_each_number_of_the_answer_belongs_to_the_runs_that_it_names(capsys):
    rises = {0: (1e-4, 0), 1: (2e-4, 10000), 2: (5e-4, 20000)}

    def error_at(step, seed):
        slope, delay = rises[seed]
        return values_at(step, seed=seed)["kitti-epe"] + slope * max(0, step - 55000 - delay)

    for seed in rises:
        write_events(f"old/base-seed{seed}", seed=seed)
        with SummaryWriter(f"old/v1-seed{seed}") as writer:
            for step in STEPS:
                writer.add_scalar("kitti-epe", error_at(step, seed), step)
                writer.add_scalar("kitti-f1", 3 * error_at(step, seed) if seed else 7, step)
    assert run(["report", "old", "--out", "table.csv"]) == 0
    printed = capsys.readouterr().out
    ends = [error_at(100000, seed) for seed in rises]
    epe, fl, healthy, *_ = report("old")["v1"]["answer"].split(". ")
    assert 'all 3 runs of "v1", the EPE on kitti' in epe
    assert re.findall(r"[\d.]{3,}", epe) == ["60000", "80000", f"{ends[0]:.2f}", f"{ends[2]:.2f}"]
    assert "v1-seed1 and v1-seed2, the Fl on kitti" in fl
    assert re.findall(r"[\d.]{3,}", fl) == ["70000", "80000", f"{3 * ends[1]:.1f}", f"{3 * ends[2]:.1f}"]
    assert 'all 3 runs of "base", no curve got worse' in healthy
    for seed, (_, delay) in rises.items():
        (row,) = re.findall(rf"v1-seed{seed} +EPE on kitti(.*)", printed)
        errors = [f"{error_at(step, seed):.2f}" for step in (5000, 55000 + delay, 100000)]
        assert re.findall(r"[\d.]+", row) == [*errors, str(55000 + delay), str(60000 + delay)]


@pytest.mark.parametrize(("interval", "noise"), [(5000, 0.04), (100, 0.2)])
def test_a_large_rise_that_has_passed_is_mentioned(rng, interval, noise):
    for name, factor in (("base", 1), ("v1", 4)):
        steps = range(interval, 100001, interval)
        errors = (2 * (factor if 70000 <= step < 85000 else 1) * rng.lognormal(0, noise) for step in steps)
        Path(f"{name}.csv").write_text(
            "step,kitti-epe\n" + "\n".join(map("{},{}".format, steps, errors, strict=True)), "utf-8"
        )
    passed, healthy, *_ = report("base.csv", "v1.csv")["v1"]["answer"].split(". ")
    assert passed.startswith("In v1, the EPE on kitti rose")
    assert list(map(float, re.findall(r"[\d.]{3,}", passed))) == [
        pytest.approx(8, rel=0.3),
        pytest.approx(70000, abs=1500),
        pytest.approx(85000, abs=1500),
    ]
    assert healthy == "In base, no curve got worse"


def test_a_jump_in_the_steps_gets_a_note():
    write_events("old", steps=[*STEPS[:6], *STEPS[12:]])
    assert "from 30000 to 65000" in load()[0].notes[0]


def test_a_second_logger_is_no_second_variant():
    write_events("old/v1-seed0/version_0")
    write_export("old/v1-seed0/version_0/metrics.csv", row="{step},{value}", header="step,kitti-epe")
    assert [loaded.name for loaded in load()] == ["v1-seed0"]


def test_the_folders_above_the_arguments_name_no_variant():
    for folder in ("mnt/group/base-seed0", "home/me/v1/high-seed0", "home/me/v1/low-seed0"):
        write_events(folder)
    assert list(report("mnt/group/base-seed0", "home/me/v1")) == ["base", "v1/high", "v1/low"]


def test_the_whole_records_of_a_file_stay_if_it_is_truncated():
    write_events("old")
    (file,) = Path("old").iterdir()
    file.write_bytes(file.read_bytes()[:-5])
    with pytest.warns(SemraftWarning, match="truncated"):
        assert load()[0].final("kitti") == (100000, {"epe_image_mean": 2.25})
    with pytest.warns(SemraftWarning, match="truncated"):
        page = Pages(Path("old").resolve()).current()
    assert f"old/{file.name} is truncated" in page.partition("</header>")[0]
    assert "diagnosis.html" not in page


def test_the_folder_of_the_validations_holds_no_training_error():
    write_events("old/train", change=lambda values: {"epe": 1})
    write_events("old/validation", change=lambda values: {"epe": 2})
    (loaded,) = load()
    assert (loaded.final("train")[1], loaded.final("val")[1]) == ({"epe": 1}, {"epe": 2})


def test_runs_of_other_lengths_are_compared_at_a_step_that_they_share():
    write_events("old/base-seed0")
    write_events("old/v1-seed0", steps=STEPS[:14])
    write_events("old/v1-seed1", steps=STEPS[:2])
    rows = report("old")
    assert [(row["step"], row["seeds"]) for row in rows.values()] == [("70000", "1")] * 2
    assert "v1-seed1" in rows["v1"]["warnings"]


@pytest.mark.extended
@pytest.mark.parametrize("tag", ["epe", "kitti-f1"])
def test_one_curve_is_enough_for_a_page(tag):
    write_export(f"run-v1-tag-{tag}.csv", 1e-4, tag)
    assert run(["report", f"run-v1-tag-{tag}.csv"]) == run(["diagnose", f"run-v1-tag-{tag}.csv"]) == 0
    assert "v1" in Path("report.html").read_text("utf-8")


def test_the_files_of_other_code_do_not_hide_its_curves():
    write_events("old/v1")
    Path("old/v1/checkpoints").mkdir()
    Path("old/v1/config.json").write_text('{"lr": 0.0001}', "utf-8")
    write_export("old/unnamed.csv")
    assert list(report("old")) == ["v1"]


def test_a_copy_is_no_further_seed():
    for seed in (0, 1):
        write_events(f"old/base-seed{seed}")
    assert report("old")["base"]["seeds"] == "1"


@pytest.mark.parametrize(
    "pattern",
    [
        "run-{}-seed3-tag-kitti-epe.csv",
        "run_{}_seed3-tag-kitti-epe (1).csv",
        "{}-seed3/run-.-tag-kitti-epe.csv",
        "{}-seed3/kitti-epe.csv",
        "kitti-epe/{}-seed3.csv",
        "{}_seed3_kitti_epe.CSV",
    ],
)
def test_the_name_of_an_export_gives_its_run_and_tag(pattern):
    for variant, slope in SLOPES.items():
        write_export(f"old/{pattern.format(variant)}", slope)
    finals = {loaded.name: loaded.final("kitti")[1] for loaded in load()}
    assert finals == {"base-seed3": {"epe_image_mean": 2.25}, "v1-seed3": {"epe_image_mean": 6.75}}


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_an_export_survives_a_spreadsheet(encoding):
    file = Path("run-base-tag-kitti-epe.csv")
    rows = ["My run;;", "wall time;STEP;Value", "14.04.2023;10.000;2,345", ";;", "14.04.2023;5,00E+03;3,1"]
    file.write_text("\r\n".join(rows), encoding, newline="")
    assert load(file)[0].logged == {
        "kitti": {5000: {"epe_image_mean": 3.1}, 10000: {"epe_image_mean": 2.345}}
    }


def test_a_table_may_have_a_column_for_each_tag():
    write_export("old/v1.csv", row="{step}\t{value}\t7\tfine", header="Step\tkitti-epe\tkitti-f1\tremark")
    assert load()[0].final("kitti")[1] == {"epe_image_mean": 2.25, "fl": 7}


def test_a_row_of_sums_is_no_validation():
    Path("v1.csv").write_text("Step,kitti-epe\n1000,4\n2000,3\n3000,2\n6000,9", "utf-8")
    assert list(load("v1.csv")[0].logged["kitti"]) == [1000, 2000, 3000]


def test_an_export_beside_its_events_is_a_copy():
    write_events("old/v1", change=lambda values: {"val/kitti-epe": values["kitti-epe"]})
    write_export("old/run-v1-tag-val_kitti-epe.csv")
    (loaded,) = load()
    assert loaded.final("kitti") == (100000, {"epe_image_mean": 2.25})


def test_the_test_set_follows_the_validation_set():
    write_events("old/test", change=lambda values: {"epe": 7})
    write_events("old/val", change=lambda values: {"epe": 3})
    (loaded,) = load()
    assert [(split, loaded.final(split)[1]["epe"]) for split in loaded.splits] == [("val", 3), ("test", 7)]


@pytest.mark.parametrize("test_step", [0, 70000, 100000])
def test_a_single_test_score_does_not_choose_the_compared_step(test_step):
    write_events("old/base-seed0")
    write_events("old/v1-seed0", steps=STEPS[:14])
    with SummaryWriter("old/base-seed0/test") as writer:
        writer.add_scalar("epe", 9, test_step)
    assert "kitti at step 70000" in report("old")["v1"]["answer"]


def test_a_run_that_is_called_test_is_no_part_of_another():
    for name in ("base", "test"):
        write_events(f"old/{name}")
    assert [loaded.name for loaded in load()] == ["base", "test"]


@pytest.mark.extended
def test_the_page_draws_an_unknown_tag_under_its_name():
    write_events("old/v1", change=lambda values: {"my/<score>": values["epe"]})
    assert run(["report", "old"]) == 0
    assert "my/&lt;score&gt;" in Path("report.html").read_text("utf-8")


@pytest.mark.extended
def test_a_report_on_a_folder_includes_one_on_its_subfolders():
    for name in ("base_0", "base_1", "v1_0"):
        write_events(f"old/{name}", seed=int(name[-1]))
    options = ["--out", "table.csv", "--names", "{variant}_{seed}"]
    folders = ("old/base_0", "old", "old/base_0")
    assert [run(["report", folder, *options]) for folder in folders] == [0, 0, 2]
    assert "base: 0, 1; v1: 0" in report("old", *options[2:])["v1"]["warnings"]


@pytest.mark.parametrize(
    ("files", "named"),
    [
        ({"v1.csv": {}}, "run-v1-tag-kitti-epe.csv"),
        ({"run-v1-tag-epe.csv": {"row": "1,{step},2.345.678"}}, "line 2"),
        ({"run-.-tag-epe.csv": {}, "run-.-tag-epe (1).csv": {"slope": 1e-4}}, "differ at step 60000"),
    ],
)
def test_an_export_that_cannot_be_read_is_named(capsys, files, named):
    for name, options in files.items():
        write_export(f"old/{name}", **options)
    assert run(["report", "old"]) == 2
    assert named in capsys.readouterr().err
