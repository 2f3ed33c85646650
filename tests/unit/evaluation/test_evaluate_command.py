"""`semraft evaluate` reports the pairs that it skips, in its table and in its output file."""

import inspect
import json
import shutil
import zipfile
from pathlib import Path
from typing import Literal

import numpy as np
import pytest
import torch
from PIL import Image

import semraft
from semraft.cli import main, network_commands
from semraft.cli.command_help import list_arguments
from semraft.config import DataConfig, ModelConfig, RunConfig, ShapesConfig, WorldConfig
from semraft.config.json_files import to_json
from semraft.data import open_dataset
from semraft.data.held_out import part_of_split
from semraft.data.synthetic.world.export import synthesize
from semraft.evaluation.evaluate import Evaluation, evaluate
from semraft.evaluation.evaluate_command import score
from semraft.evaluation.score_files import ScoreFiles
from semraft.evaluation.score_table import table
from semraft.evaluation.validate import network_predictor
from semraft.inference.objects.sources import objects_of_sample
from semraft.inference.samples import open_sample_objects
from semraft.sample import DamagedFile
from semraft.training.state import initial_state


@pytest.fixture
def broken(tmp_path: Path) -> Path:
    """Write five VIPER pairs, of which three have a missing, a truncated and an empty file."""
    root = tmp_path / "viper"
    synthesize(root, "viper", train=1, val=5, size=(64, 96), seed=0, progress=False)
    partners = sorted((root / "val" / "img").rglob("*_00011.jpg"))
    partners[0].unlink()
    partners[1].write_bytes(partners[1].read_bytes()[:500])
    partners[2].write_bytes(b"")
    return root


def scored(
    root: Path,
    damaged: str,
    checkpoint: str = "zero",
    precision: str = "as-validated",
    dataset: str = "viper",
    num_updates: int | None = None,
) -> dict[str, Evaluation]:
    return score(
        {checkpoint: checkpoint},
        dataset,
        root=root,
        split="val",
        pairs=None,
        num_updates=num_updates,
        device="cpu",
        precision=precision,
        damaged=damaged,
        world=WorldConfig(),
        shapes=ShapesConfig(),
    )


@pytest.mark.extended
def test_every_pair_left_out_is_named(broken: Path, tmp_path: Path) -> None:
    evaluations = scored(broken, "skip")
    ScoreFiles(json=str(tmp_path / "out.json")).write(evaluations)
    result = json.loads((tmp_path / "out.json").read_text("utf-8"))
    assert result["checkpoint"] == "zero"
    assert result["pairs"] == 2
    named = {problem["pair_id"]: problem["kind"] for problem in result["skipped"]}
    assert named == {"val/001_00010": "missing", "val/002_00010": "damaged", "val/003_00010": "empty"}
    assert "2 pairs, 3 skipped" in table(evaluations)


@pytest.mark.extended
@pytest.mark.extended
def test_damage_is_refused_unless_told_otherwise(broken: Path) -> None:
    with pytest.raises(DamagedFile, match="damaged='skip'"):
        scored(broken, "refuse")


def test_a_missing_second_frame_is_skipped(broken: Path) -> None:
    """The official VIPER download lacks some second frames."""
    for number in ("002", "003"):
        for folder in (broken / "val").iterdir():
            for file in (folder / number).iterdir():
                file.unlink()
    result = scored(broken, "refuse")["zero"]
    assert [problem.kind for problem in result.skipped] == ["missing"]


@pytest.mark.slow
@pytest.mark.parametrize("native", [True, False])
def test_a_checkpoint_is_scored_as_its_run_validated_it(
    native: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    capabilities = {"avx512_bf16": native, "amx_bf16": False}
    monkeypatch.setattr(torch.cpu, "get_capabilities", lambda: capabilities)
    root, path = tmp_path / "viper", tmp_path / "last.pt"
    synthesize(root, "viper", train=1, val=1, size=(64, 96), seed=0, progress=False)
    config = RunConfig(model=ModelConfig(arch="tiny"), precision="bfloat16", validation_updates=2)
    initial_state(config, torch.device("cpu")).save(path, config)
    found = {
        name: scored(root, "refuse", str(path), name) for name in ("as-validated", "bfloat16", "float32")
    }
    epes = {name: of[str(path)].metrics["epe"] for name, of in found.items()}
    assert epes["as-validated"] == epes["bfloat16" if native else "float32"]
    assert epes["bfloat16"] != epes["float32"]
    assert ("its weights default to 2 in bfloat16" in table(found["as-validated"])) is not native
    assert found["as-validated"][str(path)].to_json()["precision"] == ("bfloat16" if native else "float32")
    assert scored(root, "refuse")["zero"].to_json()["precision"] is None


@pytest.mark.extended
def test_held_out_pairs_are_those_of_the_run(tmp_path: Path) -> None:
    world, runs = WorldConfig(size=(64, 72), scenes=10), {}
    for draw_seed in (0, 1):
        data = DataConfig(split="0.3", draw_seed=draw_seed)
        config = RunConfig(
            model=ModelConfig(arch="tiny"), data=data, precision="float32", validation_updates=1
        )
        checkpoint = tmp_path / f"run{draw_seed}" / "checkpoints" / "last.pt"
        checkpoint.parent.mkdir(parents=True)
        initial_state(config, torch.device("cpu")).save(checkpoint, config)
        (tmp_path / f"run{draw_seed}" / "config.json").write_text(to_json(config))
        runs[draw_seed] = str(checkpoint)

    def ids(*checkpoints: str) -> set[str]:
        found = score(
            {name: name for name in checkpoints},
            "world",
            root=None,
            split="val",
            pairs=None,
            num_updates=None,
            device="cpu",
            precision="float32",
            damaged="refuse",
            held_out="0.3",
            world=world,
            shapes=ShapesConfig(),
        )
        return {row["id"] for row in found[checkpoints[0]].per_sample}

    training = open_dataset("world", None, "train", world)
    for draw_seed, checkpoint in runs.items():
        held_out = part_of_split(training, "0.3", draw_seed, "val")
        assert ids(checkpoint) == {pair.id for pair in held_out.pairs}
    assert ids(runs[0]) != ids(runs[1])
    with pytest.raises(ValueError, match=r"draw_seed 0 and 1"):
        ids(*runs.values())


@pytest.mark.extended
@pytest.mark.parametrize("layout", ["viper", "kitti"])
def test_one_checkpoint_has_one_error(layout: Literal["viper", "kitti"], tmp_path: Path) -> None:
    root, path = tmp_path / layout, tmp_path / "last.pt"
    synthesize(root, layout, train=1, val=1, size=(68, 100), seed=0, progress=False)
    config = RunConfig(model=ModelConfig(arch="tiny"), precision="float32", validation_updates=2)
    state = initial_state(config, torch.device("cpu"))
    state.save(path, config)
    dataset = open_dataset(layout, root, "val", WorldConfig())
    validated = evaluate(network_predictor(state.scored, 2, "float32"), dataset).metrics["epe"]
    (evaluated,) = scored(root, "refuse", str(path), dataset=layout).values()
    assert evaluated.metrics["epe"] == validated
    assert (evaluated.num_updates, evaluated.unlike_validation) == (2, "")
    model, padding = semraft.load(path), "none" if layout == "kitti" else "half"
    by_hand = evaluate(
        lambda sample: [semraft.predict(model, sample.image1, sample.image2, top_padding=padding)], dataset
    )
    assert by_hand.metrics["epe"] == pytest.approx(validated, abs=1e-5)


@pytest.mark.extended
def test_settings_that_differ_from_the_run_are_reported(tmp_path: Path) -> None:
    root, path = tmp_path / "viper", tmp_path / "last.pt"
    synthesize(root, "viper", train=1, val=1, size=(64, 96), seed=0, progress=False)
    config = RunConfig(model=ModelConfig(arch="tiny"), precision="float32", validation_updates=2)
    initial_state(config, torch.device("cpu")).save(path, config)
    found = scored(root, "refuse", str(path), num_updates=3)
    why = "scored with 3 iterations in float32; its weights default to 2 in float32"
    assert why in table(found)
    assert why in found[str(path)].to_json()["unlike_validation"]


def test_published_scores_do_not_stand_beside_generated_frames(tmp_path: Path) -> None:
    synthesize(tmp_path, "kitti", train=1, val=1, size=(64, 96), seed=0, progress=False)
    printed = table(scored(tmp_path, "refuse", dataset="kitti"))
    assert "generated" in printed
    assert "published" not in printed


def test_python_has_the_options_and_the_results_of_the_command(tmp_path):
    options = {name.replace("-", "_") for name in list_arguments(network_commands.evaluate)}
    of_objects = vars(semraft.ObjectOptions()).keys() - {"label_table"}  # `object_options` holds them.
    assert options - {"checkpoints"} - of_objects <= inspect.signature(semraft.evaluate).parameters.keys()
    command = (
        f"evaluate zero dis --dataset world --size 64 96 --pairs 2 --held-out 0.3 --json {tmp_path}/a.json"
    )
    assert main.run(command.split()) == 0
    found = semraft.evaluate(
        ["zero", "dis"], "world", size=(64, 96), pairs=2, held_out="0.3", json=tmp_path / "b.json"
    )
    assert (tmp_path / "a.json").read_text("utf-8") == (tmp_path / "b.json").read_text("utf-8")
    assert found["dis"].metrics["epe"] < found["zero"].metrics["epe"]


@pytest.mark.extended
@pytest.mark.parametrize(("finish", "used"), [("as-validated", "none"), ("rigid", "rigid")])
def test_equal_weights_get_equal_scores_whatever_settings_they_store(finish, used, monkeypatch):
    monkeypatch.setattr("semraft.models.running.settings.NETWORK_PIXELS", 64 * 96)
    included = semraft.load()
    included.validation_updates = 2
    both = {"included": included, "run": semraft.load(included.state_dict())}
    found = semraft.evaluate(both, "world", size=(128, 160), pairs=1, finish=finish)
    assert found["included"].metrics["epe"] == found["run"].metrics["epe"]
    assert {(one.num_updates, one.start, one.finish) for one in found.values()} == {(2, "zero", used)}
    assert found["run"].common_settings in table(found)
    assert ("finish='none'" in found["run"].common_settings) == (used == "none")


@pytest.mark.extended
def test_predict_refine_flow_evaluate_and_submit_give_one_flow(tmp_path):
    root = tmp_path / "kitti"
    synthesize(root, "kitti", train=1, val=0, size=(96, 192), seed=0, progress=False)
    shutil.copytree(root / "training", root / "testing")
    frames = [root / f"training/image_2/000000_{number}.png" for number in (10, 11)]
    network, sample = semraft.load(), semraft.open_dataset("kitti", root)[0]
    raw, flow = (semraft.predict(network, *frames, 2, finish=finish) for finish in ("none", "rigid"))
    assert np.abs(raw - flow).mean() > 0.05
    np.testing.assert_array_equal(semraft.refine_flow(*frames, raw), flow)

    (tmp_path / "raw").mkdir()
    semraft.write_flow(tmp_path / "raw/000000_10.flo", raw)
    scores = semraft.evaluate(
        "small", "kitti", root=root, num_updates=2, flow=tmp_path / "raw", finish="rigid"
    )
    expected = np.linalg.norm(flow - sample.flow, axis=2)[sample.valid].mean()
    assert [one.metrics["epe"] for one in scores.values()] == pytest.approx([expected] * 2, rel=1e-5)

    assert main.run(f"submit kitti {root} --out {tmp_path}/a.zip --partial --num-updates 2".split()) == 0
    with zipfile.ZipFile(tmp_path / "a.zip") as archive:
        submitted = semraft.read_flow(archive.extract("flow/000000_10.png", tmp_path), "kitti")[0]
    np.testing.assert_allclose(submitted, flow, atol=1 / 64)


def test_max_side_is_recorded() -> None:
    scored = semraft.evaluate("small", "world", size=(64, 128), pairs=1, num_updates=1, max_side=128)
    assert scored.to_json()["max_side"] == 128
    assert "--max-side 128" in table({"small": scored})


@pytest.mark.parametrize("method", ["small", "zero"])
def test_objects_of_a_decoder_need_a_decoder(method: str) -> None:
    with pytest.raises(ValueError, match=r"needs a segmentation decoder|have no decoder"):
        semraft.evaluate(method, "world", pairs=1, objects="decoder")


def test_the_labels_of_a_dataset_ignore_no_option_in_silence():
    dataset = semraft.open_dataset("world")
    device = torch.device("cpu")
    with pytest.warns(semraft.SemraftWarning, match=r"object.classes"):
        open_sample_objects("dataset", dataset, device, semraft.ObjectOptions(object_classes=("car",)))
    with pytest.warns(semraft.SemraftWarning, match=r"min.score"):
        open_sample_objects("dataset", dataset, device, semraft.ObjectOptions(min_score=0.5))


@pytest.mark.extended
@pytest.mark.parametrize("source", [pytest.param("dataset", marks=pytest.mark.slow), "folder"])
def test_each_pair_is_refined_with_its_objects_by_every_method(source, tmp_path):
    root = tmp_path / "kitti"
    synthesize(root, "kitti", train=2, val=0, size=(96, 192), seed=0, progress=False)
    for folder in ("raw", "objects"):
        (tmp_path / folder).mkdir()
    errors = {"with": [], "without": []}
    for number, sample in enumerate(semraft.open_dataset("kitti", root)):
        frames = sample.image1, sample.image2
        ids = objects_of_sample(sample)
        padded = np.pad(frames, ((0, 0), (0, -len(ids) % 8), (0, 0), (0, 0)), "edge")  # As for all of KITTI.
        raw = semraft.predict(semraft.load(), *padded, 2, finish="none")[: len(ids)]
        semraft.write_flow(tmp_path / f"raw/{number:06}_10.flo", raw)
        Image.fromarray(ids.astype(np.uint16)).save(tmp_path / f"objects/{number:06}_10.png")
        for case, objects in (("with", ids), ("without", None)):
            flow = semraft.refine_flow(*frames, raw, objects=objects)
            errors[case].append(np.linalg.norm(flow - sample.flow, axis=2)[sample.valid].mean())
    assert errors["with"] != pytest.approx(errors["without"], rel=1e-4)

    objects = "dataset" if source == "dataset" else str(tmp_path / "objects")
    scores = semraft.evaluate(
        "small", "kitti", root=root, num_updates=2, flow=tmp_path / "raw", objects=objects
    )
    assert len(scores) == 2
    for evaluation in scores.values():
        assert [row["epe"] for row in evaluation.per_sample] == pytest.approx(errors["with"], rel=1e-5)
        assert evaluation.finish == "rigid"
        assert evaluation.objects
