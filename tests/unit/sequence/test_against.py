"""`predict --against` shows the flows of two networks and their difference."""

import pytest

import semraft
from semraft import shipped
from semraft.cli.main import run
from semraft.data.files.pictures import read_image
from semraft.notices import SemraftWarning
from semraft.sequence.jobs.against import name_networks
from semraft.sequence.writers.panels import LINE_PX
from tests.unit.inference.decoders import random_network
from tests.unit.sequence.drives import SIZE, drive_frames, write_folder
from tests.unit.sequence.test_classes import stop_at
from tests.unit.sequence.test_job import Shift, contents


@pytest.fixture
def frames(tmp_path):
    return write_folder(tmp_path / "in", drive_frames()[:4])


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


def test_the_second_flow_is_its_own_prediction_also_after_resuming(frames, tmp_path, monkeypatch):
    def compare(out):
        out.mkdir(exist_ok=True)
        options = {"formats": ["against"], "overlay": out / "a.avi", "start": "previous"}
        with pytest.warns(SemraftWarning, match="num_updates 1 against 2"):
            semraft.predict_files(random_network(), frames, out, against=other, **options)
        return contents(out)

    other = random_network()
    other.validation_updates = 2
    semraft.predict_files(other, frames, tmp_path / "alone", formats=["flo"], start="previous")
    whole = compare(tmp_path / "whole")
    assert whole["f2_against.flo"] == contents(tmp_path / "alone")["f2.flo"]
    stop_at("f2", monkeypatch)
    with pytest.raises(KeyboardInterrupt):
        compare(tmp_path / "resumed")
    assert compare(tmp_path / "resumed") == whole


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
    assert name_networks(*paths) == ["v1/seed-0/best.pt", "base/seed-0/best.pt"]
    assert name_networks("a/one.pt", "b/two.pt") == ["one.pt", "two.pt"]
