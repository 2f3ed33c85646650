"""`semraft predict` segments images that are in no pair."""

import numpy as np
import pytest
import torch

import semraft
from semraft.cli.main import run
from semraft.data.files.pictures import read_ids
from semraft.inference.writers.panels import draw_classes
from tests.unit.data.files.photographs import save_photograph
from tests.unit.data.streets import frame, save, save_series


@pytest.fixture(scope="module")
def model():
    return semraft.raft_tiny().add_heads(["segmentation"], seed=0).eval()


@pytest.fixture(scope="module")
def weights(model, tmp_path_factory):
    path = tmp_path_factory.mktemp("weights") / "decoder.pt"
    torch.save(model.state_dict(), path)
    return path


def predict(weights, out, *arguments):
    options = ["--weights", weights, "--out", out, "--num-updates", 1, "--finish", "none"]
    return run(["predict", *map(str, (*arguments, *options))])


def written(out):
    return {path.name for path in out.glob("[!.]*")}


@pytest.mark.extended
@pytest.mark.parametrize(
    ("names", "is_folder"),
    [
        (["bridge"], False),
        (["bridge"], True),
        (["bridge", "market", "school"], False),
        (["bridge", "market", "school"], True),
        (["IMG_0001", "IMG_0002", "IMG_0003", "IMG_0004"], True),
    ],
)
def test_each_photograph_gets_its_labels_and_an_overlay(tmp_path, model, weights, names, is_folder):
    files = [save(tmp_path / f"photos/{name}.png", frame(0, k)) for k, name in enumerate(names)]
    save_photograph(files[0], 6)
    out = tmp_path / "out"
    assert predict(weights, out, *([tmp_path / "photos"] if is_folder else files)) == 0
    assert written(out) == {f"{name}_{kind}.png" for name in names for kind in ("labels", "overlay")}
    for file in files:
        labels = read_ids(out / f"{file.stem}_labels.png")
        np.testing.assert_array_equal(labels, semraft.segment(model, file))
        drawn = draw_classes(semraft.read_image(file, upright=True), labels)
        np.testing.assert_array_equal(
            semraft.read_image(out / f"{file.stem}_overlay.png")[: len(drawn)], drawn
        )


@pytest.mark.extended
def test_a_folder_of_photographs_can_hold_its_outputs_and_corrupt_files(tmp_path, weights, capsys):
    save(tmp_path / "bridge.jpg", frame(0))
    save(tmp_path / "icon.jpg", frame(0)[:20])
    (tmp_path / "broken.jpg").write_bytes(b"\xff\xd8")
    for _ in range(2):
        assert predict(weights, tmp_path, tmp_path) == 1
        printed = "".join(capsys.readouterr())
        assert all(text in printed for text in ("1 of 3 images", "icon.jpg", "broken.jpg"))


def test_a_users_own_file_is_not_overwritten(tmp_path, model):
    own = save(tmp_path / "out/a_labels.png", frame(1)).read_bytes()
    with pytest.raises(ValueError, match="may be your own file"):
        semraft.predict_files(model, save(tmp_path / "a.png", frame(0)), tmp_path / "out")
    assert (tmp_path / "out/a_labels.png").read_bytes() == own


def test_two_unrelated_images_get_only_the_formats_that_are_asked_for(tmp_path, model):
    files = save_series(tmp_path, "{}.png", lambda number: frame(0, number), 2)
    assert semraft.predict_files(model, files, tmp_path / "out", formats=["labels"]).written == 2
    assert written(tmp_path / "out") == {"0_labels.png", "1_labels.png"}


@pytest.mark.extended
def test_a_photograph_beside_a_video_is_segmented_too(tmp_path, weights, capsys):
    save_series(tmp_path, "frames/{}.png", frame, 3)
    save(tmp_path / "frames/3.png", frame(3)[:, :80])
    save(tmp_path / "frames/bridge.png", frame(0, 1))
    assert predict(weights, tmp_path / "out", tmp_path / "frames", "--formats", "flo", "class-overlay") == 0
    classes = {f"{name}_{kind}.png" for name in (0, 1, 2, 3, "bridge") for kind in ("labels", "overlay")}
    assert written(tmp_path / "out") == classes | {"0.flo", "1.flo", "frames_settings.json"}
    assert "2 of 5 images" in capsys.readouterr().out


def test_one_image_needs_a_decoder_and_no_option_of_pairs(tmp_path, model):
    image = save(tmp_path / "a.png", frame(0))
    with pytest.raises(ValueError, match="decoder"):
        semraft.predict_files(semraft.raft_tiny(), image, tmp_path / "out")
    with pytest.raises(ValueError, match=r"flo.* does not apply to a single image"):
        semraft.predict_files(model, image, tmp_path / "out", formats=["labels", "flo"])
