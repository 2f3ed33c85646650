"""Training pairs never count as validation."""

import json

import numpy as np
import pytest
from PIL import Image

import semraft
from semraft.config import DataConfig, changed
from semraft.distributed import OutOfTime
from semraft.training import open_session, run_data
from semraft.training.checks.validation_pairs import separate_validation
from tests.unit.data.fake_trees import enlarge_frames, write_kitti
from tests.unit.training.tiny_run import CONFIG

FILES = DataConfig(train="files", validation=("files",))


def separate(data, run):
    training, _ = run_data.training_data(data)
    return list(separate_validation(run, data, training, run_data.validation_data(data)[0], {}))


def write_table(root, validation_pair):
    frames = np.random.default_rng(0).integers(0, 256, (5, 64, 72, 3), np.uint8)
    for number, frame in enumerate(frames):
        for prefix in ("", "copy"):
            Image.fromarray(frame).save(root / f"{prefix}{number}.png")
    rows = ["0.png,1.png,a,train", "1.png,2.png,a,train", "{}.png,{}.png,b,val".format(*validation_pair)]
    (root / "pairs.csv").write_text("\n".join(["image1,image2,scene,split", *rows]), "utf-8")
    return changed(FILES, root=str(root))


@pytest.mark.parametrize("pair", [(0, 3), (2, 1), ("copy0", "copy1")])
def test_a_training_pair_in_the_validation_split_is_refused(pair, tmp_path):
    with pytest.raises(ValueError, match=r"files-val: 1 of 1 .*data\.split"):
        separate(write_table(tmp_path, pair), tmp_path / "run")


@pytest.mark.parametrize("pair", [(3, 4), (2, 3)], ids=["apart", "next pair of the video"])
def test_an_unseen_pair_is_accepted(pair, tmp_path):
    assert separate(write_table(tmp_path, pair), tmp_path / "run") == ["files-val"]


@pytest.mark.parametrize(("release", "is_refused"), [("0.19.0", False), (semraft.__version__, True)])
def test_a_study_of_an_earlier_release_keeps_its_validation(release, is_refused, tmp_path):
    data = write_table(tmp_path, (0, 3))
    (tmp_path / "runs/base-seed0").mkdir(parents=True)
    (tmp_path / "runs/base-seed0/environment.json").write_text(json.dumps({"semraft": release}), "utf-8")
    (tmp_path / "study.json").write_text(json.dumps({"variants": ["base"]}), "utf-8")
    if is_refused:
        with pytest.raises(ValueError, match="files-val"):
            separate(data, tmp_path / "runs/base-seed1")
    else:
        assert separate(data, tmp_path / "runs/base-seed1") == ["files-val"]


@pytest.mark.extended
@pytest.mark.parametrize(("is_earlier", "split"), [(False, "kitti-train"), (True, "kitti")])
def test_kittis_training_pairs_select_no_checkpoint_in_a_new_run(is_earlier, split, tmp_path, monkeypatch):
    enlarge_frames(monkeypatch)
    write_kitti(tmp_path / "kitti/training", [3, 4])
    data = {"train": "kitti", "validation": ("kitti",), "root": str(tmp_path), "small_frames": "enlarge"}
    config = changed(CONFIG, data=data, optim={"steps": 2})
    run = tmp_path / "run"
    with monkeypatch.context() as patch:
        if is_earlier:
            patch.setattr(open_session, "separate_validation", lambda *arguments: arguments[3])
        with pytest.raises(OutOfTime):
            semraft.train(config, run, max_minutes=0)
    semraft.train(run, resume=True)
    lines = map(json.loads, (run / "metrics.jsonl").read_text("utf-8").splitlines())
    assert {line["split"] for line in lines} == {"train", split}
    assert (run / "checkpoints/best.pt").exists() == is_earlier
    assert separate(changed(config.data, split="0.25"), tmp_path / "new") == ["kitti"]
