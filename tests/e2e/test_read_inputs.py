"""A run is identified by the files, the tensors and the code that it reads."""

import shutil
import subprocess
from pathlib import Path

import pytest

import semraft
from semraft.cli.main import run
from semraft.evaluation.pair_choice import select_pairs
from semraft.evaluation.training_overlap import training_overlap
from semraft.results.report import report
from semraft.studies.job import training_command
from semraft.studies.plan import jobs_of
from semraft.studies.study import load_study
from tests.e2e.small_study import RUN, STUDY, enter, environment, report_of, run_study, train, write_inputs

pytestmark = [
    pytest.mark.extended,
    pytest.mark.filterwarnings("ignore::semraft.SemraftWarning"),
]

TABLE = Path("yard/pairs.csv")
WEIGHTED = {"terms": ["class-weight:0.2,classes=forklift"]}
PLUGIN = "import semraft\nTERMS = dict(mine=semraft.Term(values=lambda x: 0.{} * x.prediction.flow.mean()))"


@pytest.fixture(autouse=True)
def inputs(tmp_path, monkeypatch):
    enter(tmp_path, monkeypatch)
    monkeypatch.setattr(report, "write_page", lambda *_: None)
    write_inputs()


def test_labels_may_arrive_after_the_baseline():
    table = TABLE.read_text("utf-8")
    TABLE.write_text(table.replace("labels1", "remark"), "utf-8")
    base = train("base")
    TABLE.write_text(table, "utf-8")
    text = report_of(base, train("weighted", loss=WEIGHTED))
    assert "labels1" in text
    assert not any(words in text for words in ("not comparable", "Nothing is compared", "does not share"))
    semraft.train(base, resume=True, extend=1)
    shutil.copy("yard/4.png", "yard/5.png")
    with pytest.raises(ValueError, match=r"5\.png"):
        semraft.train(base, resume=True, extend=1)


@pytest.mark.slow
def test_only_a_run_that_reads_a_missing_file_loses_its_pair_unless_both_are_in_a_study(capsys):
    Path("yard/1.png").unlink()
    assert environment(train("base"))["data"]["train"][0]["pairs"] == 4
    assert run_study("--optim.steps", "1") == 0
    assert environment(RUN)["data"]["train"][0]["pairs"] == 3
    assert "1 of 4 pairs are left out" in capsys.readouterr().err


@pytest.mark.slow
def test_one_seed_with_two_versions_of_a_loss_is_compared():
    runs = []
    for scale in (1, 2):
        Path("loss.py").write_text(PLUGIN.format(scale), "utf-8")
        runs.append(train(f"scale{scale}", plugins=["loss.py"], loss={"terms": ["mine:1"]}))
    text = report_of(*runs)
    assert "loss.py: scale1 / scale2" in text
    assert "version=2" in text
    assert "duplicates" not in text


@pytest.mark.slow
def test_weights_keep_their_identity_and_their_history_in_any_place():
    train("first")
    for name in ("a.safetensors", "b.safetensors", "c.pt"):
        assert run(["convert", "first", name]) == 0
    assert Path("a.safetensors").read_bytes() == Path("b.safetensors").read_bytes()
    assert Path.cwd().name.encode() not in Path("c.pt").read_bytes()
    data = {"split": "0.25", "draw_seed": 1}
    second = train("second", model={"weights": "a.safetensors"}, data=data)
    train("second", resume=True, model={"weights": "c.pt"}, data=data)
    assert (
        " ± "
        in report_of(second, train("third", seed=1, model={"weights": "c.pt"}, data=data)).split(
            "seeds  step"
        )[1]
    )

    held_out = environment(second)["data"]["validation"]["files-val"]["ids"]
    shutil.copy(second / "checkpoints/last.pt", "copy.pt")
    for folder in ("first", "second"):
        shutil.rmtree(folder)
    whole = semraft.open_dataset("files", "yard", "train")
    scored, by_default = (select_pairs(whole, files, "0.25", None, False)[0] for files in (["copy.pt"], []))
    assert [pair.id for pair in scored.pairs] == held_out != [pair.id for pair in by_default.pairs]
    assert "fine-tuned from an earlier checkpoint" in training_overlap("copy.pt", scored)


def test_a_study_without_a_validation_set_does_not_start(capsys):
    assert run_study("--data.validation", "kitti") == 2
    assert "kitti=FOLDER" in capsys.readouterr().err
    assert not RUN.exists()


def test_still_images_that_only_one_variant_would_use_are_named_first(capsys):
    TABLE.write_text(TABLE.read_text("utf-8").replace("0b.png,0.npy", ","), "utf-8")
    decoder = 'changed(base, model=dict(heads=("segmentation",))), "segmentation:1"'
    Path("mine.py").write_text(STUDY.replace('base, "class-weight:0.2,classes=forklift"', decoder), "utf-8")
    assert run_study() == 2
    assert "still images" in capsys.readouterr().err.splitlines()[-1]
    assert not RUN.exists()


def test_a_job_imports_nothing_from_a_working_directory_that_its_study_does_not_search(monkeypatch):
    study = load_study(Path("mine.py"))
    monkeypatch.chdir("yard")
    Path("semraft.py").write_text("raise SystemExit(3)", "utf-8")
    command = training_command(jobs_of(study, Path("st"))[0])
    subprocess.run([*command[:3], "--version"], check=True)
