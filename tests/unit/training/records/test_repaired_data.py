"""A resumed run accepts the edits that its own errors ask for, and no other change of its data."""

import re

import pytest

import semraft
from semraft.cli.main import run
from semraft.data.mixture import sample_address
from semraft.training.records.data_changes import require_same_data
from semraft.training.run_data import data_record
from tests.unit.data.streets import frame, labels, save


@pytest.mark.parametrize(("column", "prefix"), [("id", ""), ("color", "#10203")])
@pytest.mark.parametrize("place", [0, 1, 2])
def test_a_class_table_may_only_gain_rows(tmp_path, column, prefix, place):
    save(tmp_path / "a.jpg", frame(0))
    save(tmp_path / "a.png", labels(0, range(7)))
    (tmp_path / "pairs.csv").write_text("image1,labels1\na.jpg,a.png")

    def open_with(rows):
        lines = [f"{column},name,common", *(prefix + row for row in rows)]
        (tmp_path / "classes.csv").write_text("\n".join(lines))
        return [semraft.open_dataset("files", tmp_path)]

    rows = ["0,background,", "5,car,car"]
    recorded = data_record(open_with(rows), {}, [])["data"]
    rows[place:place] = ["3,pothole,road", "4,cone,"]
    require_same_data(recorded, open_with(rows), {}, "refuse")
    with pytest.raises(ValueError, match="only gain rows"):
        require_same_data(recorded, open_with([row.replace("5", "6") for row in rows]), {}, "refuse")


@pytest.mark.extended
def test_only_the_file_that_stopped_a_run_may_be_replaced(tmp_path, capsys):
    mask = labels(0, (0, 0, 0, 0, 0, 1, 0))
    # The first samples are read before the run begins.
    first, last = (sample_address(number, 0, [20], [1.0])[1] for number in (0, 19))
    for k in range(25):
        save(tmp_path / f"own/images/{k}.jpg", frame(0, k))
        save(tmp_path / f"own/masks/{k}.png", mask[:9] if k in (last, 24) else mask)
    root, out = str(tmp_path / "own"), str(tmp_path / "run")
    assert run(["data", "describe", root]) == 0
    options = "--model.weights small --data.crop 64 96 --optim.steps 5 --optim.batch 4 --data.workers 0"
    command = ["train", "files-segmentation", "--data.root", root, "--out", out, *options.split()]
    resume = ["train", "--resume", out]
    for attempt in (command, resume):  # One mask is for training, and the other for validation.
        assert run(attempt) != 0
        named = re.findall(r"masks/\d+.png", capsys.readouterr().err)
        save(tmp_path / "own" / named[0], mask)
    save(tmp_path / f"own/masks/{first}.png", 0 * mask)
    assert run(resume) == 2
    assert "8.png" in capsys.readouterr().err
    save(tmp_path / f"own/masks/{first}.png", mask)
    assert run(resume) == 0
