"""RAFT's last two stages have their authors' settings, and run on folders in their datasets' layouts."""

import json
from pathlib import Path

import numpy as np
import pytest

from semraft.cli import main
from semraft.config import DataConfig, RunConfig, changed
from semraft.config.per_dataset import parse_roots
from semraft.config.recipes import RECIPES
from semraft.data.loader import training_sample
from semraft.data.mixture import block_shares
from semraft.training.run_data import training_data, validation_data, without_left_out
from tests.run_options import run_config
from tests.unit.data import fake_trees


@pytest.fixture
def root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    fake_trees.enlarge_frames(monkeypatch)
    data = tmp_path / "data"
    fake_trees.write_sintel(data / "sintel" / "training", "alley_1", 3)
    fake_trees.write_kitti(data / "kitti" / "training", [0, 1])
    fake_trees.write_hd1k(data / "hd1k", 0, [10, 11, 12])
    fake_trees.write_flying_things(data / "flying-things", "TRAIN", "A/0000", [6, 7])
    return data


@pytest.mark.parametrize(
    ("recipe", "settings"),
    [
        ("sintel", (100_000, 6, 1.25e-4, (368, 768), 1e-5, 0.85)),
        ("kitti", (50_000, 6, 1e-4, (288, 960), 1e-5, 0.85)),
    ],
)
def test_the_settings_of_train_standard(recipe: str, settings: tuple[object, ...]) -> None:
    config = RECIPES[recipe].config
    optim = config.optim
    found = (
        optim.steps,
        optim.batch,
        optim.learning_rate,
        config.data.crop,
        optim.weight_decay,
        config.loss.gamma,
    )
    assert found == settings


@pytest.mark.parametrize(
    ("recipe", "dataset", "scales", "flips", "is_dense"),
    [
        ("sintel", "sintel-final", (-0.2, 0.6), (0.5, 0.1), True),
        ("sintel", "flying-things-clean", (-0.2, 0.6), (0.5, 0.1), True),
        ("sintel", "kitti", (-0.3, 0.5), (0.5, 0), False),
        ("sintel", "hd1k", (-0.5, 0.2), (0.5, 0), False),
        ("kitti", "kitti", (-0.2, 0.4), (0, 0), False),
    ],
)
def test_the_augmentation_of_each_dataset(
    recipe: str, dataset: str, scales: tuple[float, float], flips: tuple[float, float], is_dense: bool
) -> None:
    augment = RECIPES[recipe].config.data.augment_of(dataset)
    assert (augment.min_log2_scale, augment.max_log2_scale) == scales
    assert (augment.horizontal_flip_probability, augment.vertical_flip_probability) == flips
    others = augment.brightness, augment.stretch_probability, augment.asymmetric_probability
    assert others == ((0.4, 0.8, 0.2) if is_dense else (0.3, 0, 0))


def test_the_mixture_of_the_sintel_stage(root: Path) -> None:
    datasets, weights = training_data(changed(RECIPES["sintel"].config.data, root=str(root)))
    shares = dict(zip((dataset.name for dataset in datasets), block_shares(tuple(weights)), strict=True))
    assert shares == {"sintel": 35, "sintel-final": 35, "kitti": 14, "hd1k": 2, "flying-things-clean": 14}
    assert all(pair.id.startswith("clean/") for pair in datasets[-1].pairs)


def test_the_loader_augments_only_the_named_dataset_differently(root: Path) -> None:
    plain = DataConfig(train="sintel,kitti", root=str(root), crop=(64, 64), small_frames="enlarge")
    special = changed(plain, augment_by_dataset=("kitti:brightness=0.9",))
    datasets, weights = training_data(plain)
    differ = set()
    for number in range(6):
        one, other = (training_sample(number, 0, datasets, weights, data).sample for data in (plain, special))
        differ.add((one.dataset, not np.array_equal(one.image1, other.image1)))
    assert differ == {("sintel", False), ("kitti", True)}


@pytest.mark.parametrize(
    "entry", ["kitti", "kitti:colour=1", "kitti:contrast=x", "kitti:contrast=-1", "kity:contrast=1"]
)
def test_a_wrong_augmentation_entry_is_rejected(entry: str) -> None:
    with pytest.raises(ValueError, match=r"data\.augment"):
        training_data(DataConfig(augment_by_dataset=(entry,)))


@pytest.mark.slow
def test_both_stages_run_one_after_the_other(root: Path, tmp_path: Path) -> None:
    toy = ["--data.root", str(root), "--data.crop", "64", "64", "--data.small-frames", "enlarge"]
    toy += ["--optim.steps", "2", "--optim.batch", "2", "--num-updates", "1", "--validation-updates", "1"]
    for recipe, weights, validated in (
        ("sintel", "small", {"sintel-train", "sintel-final-train"}),
        ("kitti", str(tmp_path / "sintel"), {"kitti-train"}),
    ):
        run = tmp_path / recipe
        assert main.run(["train", recipe, *toy, "--model.weights", weights, "--output", str(run)]) == 0
        lines = [json.loads(line) for line in (run / "metrics.jsonl").read_text("utf-8").splitlines()]
        assert {line["split"] for line in lines if line["step"] == 2} == {"train", *validated}


def test_both_passes_of_sintel_are_found_in_one_root(root: Path) -> None:
    folder = root / "sintel"
    assert parse_roots(f"sintel={folder}", ["sintel-final"]) == {"sintel-final": folder}
    assert parse_roots("sintel=a,sintel-final=b", ["sintel-final"]) == {"sintel-final": Path("b")}
    for text in (f"sintel={folder}", str(root), str(folder)):
        config = DataConfig(train="sintel", root=text, validation=("sintel", "sintel-final", "hd1k"))
        validation, _ = validation_data(config)
        assert {"sintel-val", "sintel-final-val"} <= set(validation)
    assert "sintel-final-val" not in without_left_out(validation, {"left_out": ["sintel-final: no root"]})
    (folder / "training" / "final").rename(folder / "elsewhere")
    assert [line.partition(":")[0] for line in validation_data(config)[1]] == ["sintel-final", "hd1k"]


@pytest.mark.parametrize("words", [["--data.validation", "sintel,kitti"], ["--data.validation=sintel,kitti"]])
def test_lists_of_names_may_have_commas(words: list[str]) -> None:
    config = run_config(
        RunConfig(), [*words, "--model.freeze", "features,context", "--data.train", "a,b"], "train"
    )
    assert config.data.validation == ("sintel", "kitti")
    assert config.model.freeze == ("features", "context")
    assert config.data.train == "a,b"
