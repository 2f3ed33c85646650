"""The jobs in which an earlier release has fitted a car and generated a track id are opened."""

from pathlib import Path

import msgspec
import pytest

from tests.releases.stored import files_of, rows_of
from tests.releases.write_cars import FRAMES, JOB, WITHOUT_SHAPES
from tests.releases.write_files import run

# The old release takes minutes to compile the kernels of the cars.
pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("in_a_copy")]


@files_of("cars")
def test_a_finished_job_keeps_its_files_and_its_generated_ids(written, capsys):
    before = {file: file.read_bytes() for file in Path("finished").glob("[!.]*")}
    run(f"predict {written}/street --out finished {JOB}")
    assert f"keeping the {FRAMES - 1} pairs" in capsys.readouterr().err
    assert {file: file.read_bytes() for file in before} == before
    assert {"7", "500001"} <= {row["id"] for row in rows_of("finished/street_objects.csv")}


@files_of("cars")
def test_a_job_that_was_stopped_with_a_fitted_car_starts_again(written, capsys):
    (progress,) = Path("stopped/.semraft-jobs").glob("*/progress.msgpack")
    assert 7 in msgspec.msgpack.decode(progress.read_bytes())["steps"]["handover"]["cars"]
    run(f"predict {written}/street --out stopped {JOB}")
    assert "starting again, because another version" in capsys.readouterr().err
    assert len(list(Path("stopped").glob("*.npy"))) == FRAMES - 1


@files_of("cars", since="15d8aa31")
def test_a_job_with_the_backward_flow_and_without_shapes_is_kept(written, capsys):
    settings = b"".join(file.read_bytes() for file in Path("outlined/.semraft-jobs").glob("*/*.json"))
    assert (b"last_objects" in settings) == written.name.startswith(("15d8aa31", "a8932df7"))
    run(f"predict {written}/street {WITHOUT_SHAPES}")
    assert f"keeping the {FRAMES - 1} pairs" in capsys.readouterr().err
