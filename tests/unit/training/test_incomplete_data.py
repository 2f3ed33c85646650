"""What a run makes of missing archives, mixtures with different fields, and published held-out lists."""

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

import semraft
from semraft import SemraftWarning
from semraft.config import changed, with_terms
from semraft.config.recipes import RECIPES
from semraft.data.loader import training_batches
from semraft.data.synthetic.world.export import synthesize
from semraft.losses.flow_loss import supervised_pixels
from semraft.losses.objective import objective
from semraft.sample import DamagedFile, Prediction
from semraft.training.run_data import checked_training_data, training_data, validation_data

pytestmark = pytest.mark.extended


@pytest.fixture(scope="module")
def originals(tmp_path_factory):
    root = tmp_path_factory.mktemp("data")
    for layout, val in (("viper", 1), ("kitti", 0)):
        synthesize(root / layout, layout, train=3, val=val, size=(64, 72), seed=0, progress=False)
    return root


@pytest.fixture(autouse=True)
def in_a_copy(originals, tmp_path, monkeypatch):
    monkeypatch.chdir(shutil.copytree(originals, tmp_path / "data"))


def config_of(train, **data):
    data = {"train": train, "root": ".", "crop": (64, 64), "workers": 0, "world": {"size": (64, 72)}} | data
    return changed(
        RECIPES["world-base"].config, data=data, loss={"terms": ()}, optim={"batch": 8, "steps": 1}
    )


def first_batch(config):
    (loaded,) = training_batches(*checked_training_data(config), config.data, 0, config.optim)
    return loaded.batch


def held_out(name, text):
    Path("list.txt").write_text(text, "utf-8")
    ((dataset, _),) = validation_data(config_of(name, validation=(name,), split="list.txt").data)[0].values()
    return [pair.id for pair in dataset.pairs]


def test_sequences_without_flow_are_named_with_their_archives():
    shutil.rmtree("viper/train/flow/002")
    Path("viper/train/img/071").mkdir()
    Path("viper/train/img/071/071_00010.jpg").touch()
    with pytest.warns(SemraftWarning, match=r"2 of 4.*002, 071.*train_flow_\*\.zip"):
        dataset = semraft.open_dataset("viper", "viper", "train")
    assert len(dataset) == 2
    assert [problem.path.parent.name for problem in dataset.problems] == ["002", "071"]


def test_a_subfolder_with_the_name_of_the_dataset_does_not_hide_it():
    Path("kitti/kitti").mkdir()
    with pytest.warns(SemraftWarning, match="does not hold kitti"):
        (dataset,), _ = training_data(config_of("kitti", root="kitti").data)
    assert len(dataset) == 3


@pytest.mark.parametrize("has_first_labels", [False, True])
def test_a_term_acts_on_the_labeled_pairs_of_a_mixture(has_first_labels):
    if not has_first_labels:
        shutil.rmtree("kitti/training/semantic")
    config = with_terms(config_of("viper,kitti"), "semantic-v1:1")
    with pytest.warns(SemraftWarning, match="'kitti' has no labels") as caught:
        batch = first_batch(config)
    assert ("mask=none" in str(caught[0].message)) == has_first_labels
    flow = batch.image1[:, :2].clone().requires_grad_()
    objective(Prediction(flows=[flow]), batch, config.loss, with_flow_loss=False).total.backward()
    of_viper = [name.startswith("train/") for name in batch.ids]
    assert flow.grad.flatten(1).any(dim=1).tolist() == of_viper
    assert set(of_viper) == {False, True}
    with pytest.raises(ValueError, match="mask=none" if has_first_labels else "labels1"):
        first_batch(changed(config, data={"train": "kitti"}))


@pytest.mark.parametrize("train", ["kitti", "kitti,world"])
def test_occluded_pixels_are_left_out_by_either_mask(train):
    config = changed(config_of(train), loss={"occluded": "leave-out"})
    batch = first_batch(config)
    assert supervised_pixels(batch, config.loss).equal(batch.valid_noc)
    assert 0 < batch.valid_noc.sum() < batch.valid.sum()


@pytest.mark.parametrize(
    "text",
    ["training/image_2/000002_10.png", r"image_2\000002_10.png", "000002_10", ",0\n0,000002_10.png"],
)
@pytest.mark.filterwarnings("ignore:.*is read as a title")
def test_a_first_frame_selects_its_pair(text):
    assert held_out("kitti", text) == ["000002"]


def test_a_number_without_its_zeros_selects_its_pair_but_a_row_number_does_not():
    with pytest.warns(SemraftWarning, match="000002"):
        assert held_out("kitti", "2") == ["000002"]
    assert held_out("kitti", "0,000002") == ["000002"]
    with pytest.raises(ValueError, match="several columns"):
        held_out("kitti", "0,2")


def test_a_name_of_the_validation_split_is_not_among_the_divided_pairs():
    frame = min(Path("viper/val/img").rglob("*0.*")).relative_to("viper")
    for text in ("val/001", frame.as_posix()):
        with pytest.raises(ValueError, match=r"line 1.*neither.*of the split train"):
            held_out("viper", text)
        with pytest.raises(ValueError, match=r"line 1.*neither.*of the split train"):
            semraft.evaluate("zero", "viper", root="viper", held_out="list.txt")


def test_the_error_of_a_foreign_decoder_names_its_pair():
    def read(pair):
        raise OSError("image file is truncated")

    dataset = replace(semraft.open_dataset("kitti", "kitti", "train"), read=read)
    with pytest.raises(DamagedFile, match=r"pair 000001.*truncated"):
        dataset[1]
