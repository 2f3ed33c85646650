"""A run accepts the rows that its error about an unknown label asks for, and no other change of the table."""

import pytest

import semraft
from semraft.training.run_data import data_record, require_same_data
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
