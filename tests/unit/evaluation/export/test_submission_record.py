"""A submission resumes only the flow of the same request."""

import sys

import pytest

import semraft
from semraft.cli.main import run
from semraft.evaluation.export.submission import write_submission
from semraft.evaluation.export.submission_record import method_entries
from semraft.models.custom import as_network
from semraft.models.running.settings import resolve_settings
from tests.unit.evaluation.export.benchmark_frames import FRAMES, make_frames
from tests.unit.inference.jobs.jobs import Shift, contents

pytestmark = pytest.mark.filterwarnings("ignore:.*not the complete test set")
PLUGIN = """
import torch
from submitted_shift import shift

class Mine(torch.nn.Module):
    is_pretrained = True

    def forward(self, image1, image2, num_updates=1):
        return [0 * image1[:, :2] + shift() + 1]

ARCHITECTURES = {"mine": Mine}
"""


@pytest.fixture
def submit(tmp_path):
    def write(network=None, **options):
        network = network or as_network(Shift())
        return write_submission("sintel", network, tmp_path / "data", tmp_path / "s", partial=True, **options)

    make_frames(tmp_path / "data", "sintel")
    return write


@pytest.mark.extended
@pytest.mark.parametrize("edited", ["mine.py", "submitted_shift.py"])
def test_the_flow_of_older_code_is_not_handed_in(submit, tmp_path, monkeypatch, capsys, edited):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.delitem(sys.modules, "submitted_shift", raising=False)
    (tmp_path / "mine.py").write_text(PLUGIN)
    (tmp_path / "submitted_shift.py").write_text("def shift():\n    return 0 + 1\n")
    command = ["submit", "sintel", "data", "--out", "s", "--partial", "--plugin"]
    assert [run([*command, name]) for name in ("mine.py", str(tmp_path / "mine.py"))] == [0, 0]
    (tmp_path / edited).write_text((tmp_path / edited).read_text("utf-8").replace("+ 1", "+ 2.5"))
    assert run([*command, "mine.py"]) == 2
    assert "--out" in capsys.readouterr().err


@pytest.mark.parametrize("mistake", [{"max_side": 9}, {"num_updates": 0}, {"start": "previous"}])
def test_a_refused_submission_writes_nothing(submit, tmp_path, mistake):
    for file in tmp_path.rglob("frame_0002.png"):
        file.with_name("frame_0003.png").write_bytes(file.read_bytes())
    with pytest.raises(ValueError, match=r"max_side|at least one|initial flow"):
        submit(**mistake)
    assert not (tmp_path / "s").exists()
    assert submit() == 8


def test_the_settings_of_the_weights_count_like_options(submit):
    network = as_network(Shift())
    submit(network)
    assert submit(network, num_updates=1, start="zero") == 4
    network.validation_updates = 2
    with pytest.raises(ValueError, match="num_updates"):
        submit(network)


def test_only_a_frame_without_flow_may_be_replaced(submit, tmp_path):
    first, last = (tmp_path / "data" / FRAMES["sintel"][at] for at in (0, 7))
    intact = last.read_bytes()
    last.write_bytes(intact[:100])
    with pytest.raises(ValueError, match="frame_0002"):
        submit()
    last.write_bytes(intact)
    assert submit() == 4
    first.write_bytes(intact)
    before = contents(tmp_path)
    with pytest.raises(ValueError, match="other frames"):
        submit()
    assert contents(tmp_path) == before


def test_the_short_pass_of_the_included_weights_is_another_method_than_all_iterations():
    model = semraft.load()
    default, stated = (resolve_settings(model, updates) for updates in (None, model.validation_updates))
    assert method_entries(model, default, is_warm=False) != method_entries(model, stated, is_warm=False)
