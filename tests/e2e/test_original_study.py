"""docs/original-study.md, on tiny archives with the layout of the real ones."""

import io
import json
import re
import shlex
import shutil
import subprocess
import tarfile
import zipfile
from contextlib import redirect_stdout
from dataclasses import replace
from pathlib import Path

import pytest
import torch

from semraft.cli import main
from semraft.config import ModelConfig
from semraft.models.weights import build_model
from semraft.results.analysis.runs import load_run
from semraft.studies.built_in.catalog import STUDIES
from tests.e2e.jobs import run_jobs_in_this_process
from tests.manual import DOCS, GUIDE, SHORT_RUN, TOY, commands_of, printed_line

pytestmark = pytest.mark.extended

QUICKER = shlex.split(f"{SHORT_RUN} --device cpu --precision float32")
COMMANDS = commands_of(GUIDE)
STREETS = ["study", "run", "streets"]
ONLY = {
    "virtual-kitti": "v1",
    "viper+virtual-kitti": "v1",
    "viper-iterations": "iterations-12,iterations-18",
    "viper-next": "base,segmentation,temporal,warp-*",
}
"""The variants that run. The others repeat the losses of the study `viper` or of the demo's studies."""
TOYS = commands_of(GUIDE, "Try it at toy size", "Try the other steps")
REAL = [words for words in COMMANDS if words not in TOYS]
LATER_FOLDERS = ("toy/second-dataset", "toy/sequence", "toy/mixture", "toy/iterations", "toy/viper-next")
LATER = [words for words in COMMANDS if any(word.startswith(LATER_FOLDERS) for word in words)]
"""The less important studies, which only the slow tests run."""


def archive_name(dataset, file):
    """Return the archive that holds a file of the real dataset, or None if the file is not needed."""
    if dataset == "kitti":
        return "data_scene_flow.zip"
    if dataset == "virtual-kitti":
        return f"vkitti_2.0.3_{file.parts[-3]}.tar" if "frames" in file.parts else None
    if len(file.parts) != 4:
        return None
    split, kind = file.parts[:2]
    sequences, frame = "00-77" if split == "train" else "00-47", int(file.stem[-1])
    suffix = {"img": f"{sequences}_{frame}_jpg", "flow": "00-09_0_npz16"}.get(kind, f"{sequences}_{frame}")
    return f"{split}_{kind}_{suffix}.zip"


def write_archives(downloads):
    """Pack synthetic datasets into the archives that the page names, and no others."""
    downloads.mkdir()
    for dataset in ("viper", "kitti", "virtual-kitti"):
        root = downloads.parent / f"synthetic-{dataset}"
        size = ["--train", "2", "--val", "1", "--size", "96", "160"]
        assert main.run(["data", "synthesize", str(root), "--layout", dataset, *size]) == 0
        for file in sorted(path.relative_to(root) for path in root.rglob("[!.]*") if path.is_file()):
            name = archive_name(dataset, file)
            if f"`{name}`" not in GUIDE.read_text("utf-8"):
                continue
            if name.endswith(".zip"):
                with zipfile.ZipFile(downloads / name, "a") as archive:
                    archive.write(root / file, file)
            else:
                with tarfile.open(downloads / name, "a") as archive:
                    archive.add(root / file, Path(*file.parts[-6:]))


def shrink(study):
    variants = {
        name: replace(
            config, num_updates=max(1, config.num_updates // 6), validate_start=study.name == "viper-overfit"
        )
        for name, config in study.variants.items()
    }
    return replace(study, variants=variants, seeds=study.seeds[:1], start=study.start and shrink(study.start))


def run_toy_commands(commands, folder):
    """Run toy-size commands with a tiny network, two steps, one seed and fewer pairs."""
    smaller = {"small": "tiny.pth", "12": "2", "4": "1", "6": "1"}
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        run_jobs_in_this_process(patch)
        for name, study in STUDIES.items():
            if name.startswith(("viper", "virtual-kitti")):
                patch.setitem(STUDIES, name, shrink(study))
        for command in commands:
            words = [part for word in command for part in ([*TOY, *QUICKER] if word == "$TOY" else [word])]
            if words[:2] == ["study", "run"] and words[2] in ONLY:
                words += ["--only", ONLY[words[2]]]
            with redirect_stdout(io.StringIO()) as printed:
                assert main.run([smaller.get(word, word) for word in words]) == 0, command
            # These smaller runs print other counts than the page.
            expected = re.sub(r"\d+", r"\\d+", re.escape(printed_line(GUIDE, command)))
            expected = expected.replace(re.escape("..."), ".+")
            assert re.search(f"(?m)^{expected}$", printed.getvalue().replace("\\", "/")), command


@pytest.fixture(scope="module")
def toy(tmp_path_factory):
    folder = tmp_path_factory.mktemp("original-study")
    weights = build_model(ModelConfig(arch="tiny"), 1).state_dict()
    torch.save({"semraft": 1, "arch": "tiny", "model": weights}, folder / "tiny.pth")
    run_toy_commands([words for words in TOYS if words not in LATER], folder)
    return folder / "toy"


@pytest.fixture(scope="module")
def later_studies(toy):
    run_toy_commands(LATER, toy.parent)


def read(path):
    return json.loads(path.read_text("utf-8"))


@pytest.mark.slow
def test_the_archives_unpack_to_valid_datasets(tmp_path, monkeypatch):
    if not shutil.which("unzip"):
        pytest.skip("needs unzip")
    monkeypatch.chdir(tmp_path)
    write_archives(tmp_path / "downloads")
    unpack = re.search(r"^```sh\n(mkdir .*?)^```$", GUIDE.read_text("utf-8"), re.MULTILINE | re.DOTALL)[1]
    subprocess.run(["sh", "-ec", unpack], check=True)
    for command in [*REAL[:2], ["data", "check", "data/vkitti2", "--dataset", "virtual-kitti"]]:
        assert main.run(command) == 0, command


def test_every_command_has_a_toy_variant():
    def kind(words):
        return words[: {"study": 3 if words[1] == "run" else 2, "train": 2, "data": 2}.get(words[0], 1)]

    toys = [kind(words) for words in TOYS]
    studies = [words for words in commands_of(DOCS.parent / "README.md") if words[:2] == ["study", "run"]]
    assert [words for words in REAL + studies if kind(words) not in toys] == []


def test_the_study_on_real_streets_runs(toy, tmp_path, monkeypatch):
    kitti = shutil.copytree(toy / "kitti", tmp_path / "kitti2012")
    (kitti / "training/image_2").rename(kitti / "training/colored_0")
    run_jobs_in_this_process(monkeypatch)
    monkeypatch.setitem(STUDIES, "streets", shrink(STUDIES["streets"]))
    inputs = ["--weights", str(toy.parent / "tiny.pth"), "--data.root", f"kitti-2012={kitti}"]
    smaller = ["--only", "base,v1", "--data.world.size", "64", "96", *QUICKER]
    assert main.run([*STREETS, *inputs, *smaller, "--out", str(tmp_path / "study")]) == 0
    assert read(tmp_path / "study/summary.json")["variants"] == {"base": [0], "v1": [0]}


def test_the_study_is_complete_and_has_the_curves_of_kitti(toy):
    summary = read(toy / "study" / "summary.json")
    assert summary["against"] == {
        "v1": "base",
        "v1-no-labels": "base",
        "as-it-was-base": "base",
        "as-it-was": "as-it-was-base",
    }
    assert summary["missing"] == []
    assert summary["verdict"]["results"][0]["control"] == "v1-no-labels"
    assert len(list((toy / "study" / "initial" / "runs").iterdir())) == 1
    page = (toy / "study" / "report.html").read_text("utf-8")
    assert "semantic-v1 loss of v1 over step" in page
    assert "kitti-epe over step" in page
    assert "kitti-f1 over step" in page


def test_the_initial_score_equals_the_first_validation_of_a_run(toy):
    scored, run = (load_run(toy / "overfit" / runs / "base-seed0") for runs in ("initial/runs", "runs"))
    assert scored.final("viper-val") == (0, pytest.approx(run.logged["viper-val"][0], nan_ok=True))


def test_overfit_answers_with_the_error_on_its_training_pairs(toy):
    summary = read(toy / "overfit" / "summary.json")
    (start,) = [mean for mean in summary["initial"]["means"] if mean["split"] == "viper-train"]
    first_sentence = next(text for text in summary["verdict"]["headline"].split(". ") if "px" in text)
    assert first_sentence.startswith("On generated viper-train")
    assert f"{start['metrics']['epe']:.3f} px" in first_sentence
    assert "too few seeds" not in summary["verdict"]["headline"]
    assert "only 2 training pairs" in summary["setup"]
    record = read(toy / "overfit" / "runs" / "base-seed0" / "environment.json")
    assert not [warning for warning in record["warnings"] if "viper-train" in warning]


@pytest.mark.slow
@pytest.mark.usefixtures("later_studies")
def test_the_study_on_virtual_kitti_trains_on_every_scene(toy):
    (training,) = read(toy / "second-dataset" / "runs" / "v1-seed0" / "environment.json")["data"]["train"]
    assert (toy / "virtual-kitti" / "Scene02").is_dir()
    assert training["pairs"] == len(list((toy / "virtual-kitti").rglob("Camera_0/flow_*.png")))


@pytest.mark.slow
@pytest.mark.usefixtures("later_studies")
def test_the_later_studies_run_and_the_sequential_one_continues_from_its_viper_run(toy):
    study = toy / "sequence"
    start = study / "start" / "runs" / "viper-base-seed0"
    assert read(start / "config.json")["model"]["weights"] == "tiny.pth"
    for variant in ("base", "v1", "v1-no-labels"):
        config = read(study / "runs" / f"{variant}-seed0" / "config.json")
        assert config["model"]["weights"] == str(start / "checkpoints" / "last.pt")
    assert read(study / "summary.json")["initial"]["missing"] == []


@pytest.mark.slow
@pytest.mark.usefixtures("later_studies")
def test_the_next_steps_have_their_own_scores_and_plots(toy):
    summary = read(toy / "viper-next" / "summary.json")
    means = {mean["variant"]: mean["metrics"] for mean in summary["means"] if mean["split"] == "viper-val"}
    assert {"miou_pct", "temporal_consistency_pct"} <= means["temporal"].keys()
    assert 0 <= means["warp-predicted"]["covered_f1_pct"] <= 100
    controls = {result["variant"]: result["control"] for result in summary["verdict"]["results"]}
    assert controls["segmentation"] == controls["warp-flow"] == "base"
    assert controls["warp-predicted"] is None
    compared = {(entry["variant"], entry["against"], entry["metric"]) for entry in summary["comparisons"]}
    assert ("temporal", "segmentation", "temporal_consistency_pct") in compared
    assert ("warp-backward", "warp-flow", "epe_boundary") in compared


def test_the_pages_show_the_losses_of_each_iteration(toy):
    for page in ("report.html", "runs/v1-seed0/diagnosis.html"):
        text = (toy / "study" / page).read_text("utf-8")
        assert "flow_loss at each iteration" in text
        assert "semantic_loss at each iteration" in text


def test_the_diagnosis_lists_the_check_of_the_resized_labels(toy, capsys):
    assert main.run(["diagnose", str(toy / "overfit/runs/v1-seed0"), "--checks"]) == 0
    assert "label resize" in " ".join(capsys.readouterr().out.split())
