"""Pairs are the same if their files are, whatever their ids and scenes are called."""

import pytest

from semraft import SemraftWarning
from semraft.config import RunConfig, WorldConfig, changed
from semraft.data import open_dataset
from semraft.data.files.pictures import whole
from semraft.data.held_out import part_of_split
from semraft.data.merged_splits import merge_splits
from semraft.evaluation.training_overlap import scene_records, training_overlap
from semraft.storage.atomic import append_line
from tests.unit.data.fake_trees import write_flying_things, write_viper
from tests.unit.evaluation.checkpoints import write_run


def opened(name, root, split="train"):
    return open_dataset(name, root, split, WorldConfig())


def table(folder, *rows):
    folder.mkdir()
    for number in range(12):
        (folder / f"{number}.png").write_bytes(b"not read")
    (folder / "pairs.csv").write_text("\n".join(["image1,image2,scene", *rows]), "utf-8")
    return opened("files", folder)


def run_on(folder, dataset, root):
    config = changed(RunConfig(), data={"train": dataset.name, "root": str(root)})
    weights = write_run(folder, config)
    append_line(
        folder / "environment.json", {"data": {"trained_scenes": scene_records(config.data, [dataset])}}
    )
    return weights


def test_a_renamed_folder_of_viper_is_no_validation_set(tmp_path):
    write_viper(tmp_path, "viper_train", "001", [10, 20])
    root = tmp_path / "viper_train"
    train = opened("viper", root)
    with pytest.warns(SemraftWarning, match="only one split"):
        val = opened("viper", root, "val")
    assert "2 of the 2" in training_overlap(run_on(tmp_path / "run", train, root), val, root)
    assert len(merge_splits(train, val)) == 2


def test_trained_pairs_are_found_in_another_table(tmp_path):
    weights = run_on(tmp_path / "run", table(tmp_path / "a", "0.png,1.png,north"), tmp_path / "a")
    other = table(tmp_path / "b", "../a/0.png,../a/1.png,renamed", "0.png,1.png,new")
    assert "1 of the 2 scored pairs," in training_overlap(weights, other, tmp_path / "b")


def test_different_pairs_with_one_id_are_both_merged(tmp_path):
    for part in ("TRAIN", "TEST"):
        write_flying_things(tmp_path, part, "A/0000", [6, 7])
    train, val = (opened("flying-things-clean", tmp_path, split) for split in ("train", "val"))
    merged = merge_splits(train, val)
    ids = [pair.id for pair in merged.pairs]
    assert len(set(ids)) == 4
    assert [sample.id for sample in merged] == ids
    assert merged.read_part(merged.pairs[-1], whole)[0].id == ids[-1]


def test_a_held_out_frame_is_not_trained_on_under_another_spelling(tmp_path):
    dataset = table(tmp_path / "a", "0.png,1.png,x", "../a/1.png,2.png,y", "3.png,4.png,y")
    (tmp_path / "list.txt").write_text("x", "utf-8")
    assert [pair.id for pair in part_of_split(dataset, str(tmp_path / "list.txt"), 0, "train").pairs] == ["3"]


def test_a_fraction_leaves_one_of_two_unequal_scenes_for_training(tmp_path):
    dataset = table(tmp_path / "a", "0.png,1.png,short", *(f"{k}.png,{k + 1}.png,long" for k in range(2, 11)))
    assert {len(part_of_split(dataset, "0.2", seed, "train")) for seed in range(8)} == {1, 9}
