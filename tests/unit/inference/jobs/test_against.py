"""`predict --against` shows the flows of two networks and their difference."""

import numpy as np
import pytest
import torch

import semraft
from semraft.cli.main import run
from semraft.data.files.pictures import read_ids, read_image
from semraft.inference.jobs.against import name_networks
from semraft.inference.objects.decoder_objects import DecoderSource
from semraft.inference.writers.class_comparison import compare_classes
from semraft.inference.writers.panels import LINE_PX
from semraft.sample import Estimate, NamedClass
from semraft.storage import shipped
from tests.systems import native
from tests.unit.inference.decoders import random_network
from tests.unit.inference.jobs.drives import SIZE, drive_frames, write_folder
from tests.unit.inference.jobs.jobs import Shift, contents, stop_at


@pytest.fixture
def frames(tmp_path):
    return write_folder(tmp_path / "in", drive_frames()[:4])


@pytest.mark.extended
def test_both_flows_share_one_scale_and_other_weights_start_again(frames, tmp_path):
    def panels(against_px):
        semraft.predict_files(Shift(2.0), frames, tmp_path / "out", against=Shift(against_px))
        sheet = read_image(tmp_path / "out" / "f2_comparison.png").astype(int)
        return sheet[LINE_PX :: LINE_PX + SIZE[0], :: SIZE[1]].reshape(4, 3)

    first, second, difference, _ = panels(2.0)
    assert first.tolist() == second.tolist()
    assert difference.max() < 10
    first, second, difference, _ = panels(1.0)
    assert 255 - second == pytest.approx((255 - first) / 2, abs=2)
    assert difference.max() > 240


@pytest.mark.extended
def test_the_second_flow_is_its_own_prediction_also_after_resuming(frames, tmp_path, monkeypatch):
    def compare(out):
        out.mkdir(exist_ok=True)
        options = {"formats": ["against"], "overlay": out / "a.avi", "start": "previous"}
        semraft.predict_files(random_network(), frames, out, against=other, **options)
        return contents(out)

    other = random_network()
    other.validation_updates = 2
    semraft.predict_files(other, frames, tmp_path / "alone", formats=["flo"], start="previous", finish="none")
    whole = compare(tmp_path / "whole")
    assert whole["f2_against.flo"] == contents(tmp_path / "alone")["f2.flo"]
    stop_at("f2", monkeypatch)
    with pytest.raises(KeyboardInterrupt):
        compare(tmp_path / "resumed")
    assert compare(tmp_path / "resumed") == whole


@pytest.mark.extended
def test_the_command_compares_a_pair_and_rejects_what_cannot_be_compared(frames, tmp_path, capsys):
    command = ["predict", str(frames / "f0.png"), str(frames / "f1.png"), "--out", str(tmp_path / "out")]
    against = ["--against", shipped.DEFAULT]
    assert run([*command, *against, "--finish", "none", "--num-updates", "1", "--formats", "flo"]) == 0
    assert "by 0 px" in capsys.readouterr().out
    assert (tmp_path / "out" / "f0_comparison.png").exists()
    for options in ([*against, "--fast"], ["--formats", "comparison"]):
        assert run([*command, *options]) == 2
        assert "--against" in capsys.readouterr().err


def test_networks_are_named_by_what_distinguishes_their_paths():
    paths = (f"/runs/{name}/seed-0/checkpoints/best.pt" for name in ("v1", "base"))
    assert name_networks(*paths) == [native("v1/seed-0/best.pt"), native("base/seed-0/best.pt")]
    assert name_networks("a/one.pt", "b/two.pt") == ["one.pt", "two.pt"]


def two_decoders():
    first, second = random_network("segmentation"), random_network("segmentation")
    with torch.no_grad():
        second.decoder.classify.bias[3] += 0.5
    return first, second


@pytest.mark.extended
def test_the_classes_of_two_decoders_are_compared_also_after_resuming(frames, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    for name, model in zip("ab", two_decoders(), strict=True):
        torch.save(model.state_dict(), f"{name}.pt")
    command = "predict in --num-updates 1 --finish none --formats flo --weights"
    assert run(f"{command} b.pt --out alone".split()) == 0
    stop_at("f2", monkeypatch)
    both = f"{command} a.pt --against b.pt --out both --overlay both.avi".split()
    assert [run(both), run(both)] == [1, 0]

    def labels(folder, ending):
        return np.array([read_ids(tmp_path / folder / f"f{number}_{ending}.png") for number in range(3)])

    np.testing.assert_array_equal(labels("both", "against_labels"), labels("alone", "labels"))
    different = labels("both", "labels") != labels("alone", "labels")
    assert different.any()
    assert f"differ at {100 * different.mean():.3g} %" in capsys.readouterr().out


def test_classes_are_matched_by_name():
    def decoded(names, labels):
        classes = tuple(NamedClass(name, (50 + 50 * number, 0, 0)) for number, name in enumerate(names))
        return Estimate(flows=[], labels1=np.uint8([labels]), classes=classes)

    first = decoded(["road", "car", "cone"], [0, 1, 1, 2, 0, 255])
    found = compare_classes(first, decoded(["pothole", "Car", "road"], [2, 1, 2, 2, 0, 255]))
    assert found.different.tolist() == [[0, 0, 1, 0, 0, 0]]
    assert found.counts == (1, 3, 2)
    assert found.classes[2].color == first.classes[0].color
    assert found.classes[0].color not in [entry.color for entry in first.classes]
    assert "not compared" in compare_classes(first, decoded(["sky"], 6 * [0])).counts.describe()


@pytest.mark.extended
@pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
def test_both_networks_get_the_objects_of_the_first_decoder(frames, tmp_path, monkeypatch):
    def record(source, image, fixed, probabilities):
        given.append(probabilities is not None)
        return find_objects(source, image, fixed, probabilities)

    given = []
    find_objects = DecoderSource.find_objects
    monkeypatch.setattr(DecoderSource, "find_objects", record)
    first, second = two_decoders()
    pair = [frames / "f0.png", frames / "f1.png"]
    semraft.predict_files(first, pair, tmp_path / "out", formats=["flo"], objects="decoder", against=second)
    assert given == [True, False]
    assert len(read_image(tmp_path / "out" / "f0_comparison.png")) > 3 * SIZE[0]


def test_the_networks_themselves_are_compared_in_one_precision(frames, tmp_path):
    included, other = semraft.load(), semraft.load()
    other.validation_start, other.validation_finish, other.validation_precision = "zero", "none", "bfloat16"
    semraft.predict_files(
        included, frames, tmp_path, formats=["flo", "against"], against=other, num_updates=2
    )
    plain = semraft.predict(included, *drive_frames()[:2], 2, start="zero", finish="none")
    for file in ("f0.flo", "f0_against.flo"):
        np.testing.assert_allclose(semraft.read_flow(tmp_path / file)[0], plain, atol=1e-4)
