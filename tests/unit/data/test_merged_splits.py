"""Training on both splits of a dataset."""

import pickle

import numpy as np

from semraft.cli import main
from semraft.config import DataConfig, WorldConfig
from semraft.data import open_dataset
from semraft.data.merged_splits import merge_splits
from semraft.training.run_data import training_data


def test_each_pair_of_a_pack_is_read_from_its_own_split(tmp_path):
    files, pack = tmp_path / "files", tmp_path / "pack"
    size = ["--train", "1", "--val", "1", "--size", "64", "96"]
    assert main.run(["data", "synthesize", str(files), "--layout", "viper", *size]) == 0
    assert main.run(["data", "pack", str(files), "--dataset", "viper", "--out", str(pack)]) == 0
    (merged,), _ = training_data(DataConfig(train="viper", root=str(pack), train_split="all"))
    merged = pickle.loads(pickle.dumps(merged))
    splits = [open_dataset("viper", pack, split, WorldConfig()) for split in ("train", "val")]
    assert [pair.id for pair in merged.pairs] == [split.pairs[0].id for split in splits]
    for index, split in enumerate(splits):
        np.testing.assert_array_equal(merged[index].flow, split[0].flow)
        assert merged.origin(merged.pairs[index]) == split.origin(split.pairs[0])
    assert len(merge_splits(splits[0], splits[0])) == 1
