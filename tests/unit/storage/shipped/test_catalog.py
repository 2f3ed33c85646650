"""The names of public weights, their flags and their table."""

import re
from dataclasses import replace
from pathlib import Path

import pytest

import semraft
from semraft.cli import main
from semraft.cli.weights_table import COLUMNS, table_cells
from semraft.evaluation.pair_choice import draw_seeds_of
from semraft.evaluation.training_overlap import training_overlap
from semraft.storage.hashes import file_sha256
from semraft.storage.shipped import catalog, public, weights_file, weights_table
from tests.unit.evaluation.checkpoints import named


def test_the_docs_have_the_table_of_the_command() -> None:
    page = (Path(__file__).parents[4] / "docs" / "weights.md").read_text("utf-8")
    table = next(block for block in page.split("\n\n") if block.startswith("| name |"))
    heading, _, *rows = (line.replace("`", "").strip("| ").split(" | ") for line in table.splitlines())
    assert heading == list(COLUMNS)
    assert rows == table_cells(weights_table())


def test_the_listing_fits_100_columns_and_splits_no_name(capsys: pytest.CaptureFixture[str]) -> None:
    assert main.run(["weights"]) == 0
    text = capsys.readouterr().out
    assert max(map(len, text.splitlines())) <= 100
    assert set(weights_table()) <= set(text.split())
    assert re.search(r"^sea-raft-things +SEA-RAFT M +TartanAir.* BSD-3 +4.29 / 13.9 ", text, re.MULTILINE)


@pytest.mark.parametrize("arch", ["sea-raft-s", "sea-raft-m", "large"])
def test_an_architecture_given_as_weights_names_its_weights(arch: str) -> None:
    with pytest.raises(ValueError, match="is an architecture") as error:
        weights_file(arch)
    suggested = set(re.findall(r"[\w-]+", str(error.value))) & set(catalog.NAMED)
    assert {public.find_downloadable(name).arch for name in suggested} == {arch}


@pytest.mark.parametrize(
    ("weights", "flagged"),
    [
        ("sea-raft-things", ""),
        ("sea-raft-spring-s", "kitti sintel spring"),
        ("MemorySlices/Tartan-C-T432x960-M", ""),
        ("MemorySlices/Tartan-C-T-TSKH-kitti432x960-M", "kitti sintel"),
        ("models/Tartan-C-T-TSKH432x960-S.pth", "kitti sintel"),
        ("sea_raft_m-things-ac45dd7f.ckpt", ""),
        ("sea_raft_m-sintel-f8bb7e3f.ckpt", "kitti sintel"),
        ("raft-kitti-3a831a4b.ckpt", "kitti sintel"),
        ("flow_anything-mixed432-0beef53e.ckpt", "kitti"),
        ("flow_anything-mixed_tskh432-4786f170.ckpt", "kitti sintel"),
    ],
)
def test_training_data_is_known_by_name(weights: str, flagged: str) -> None:
    overlaps = {name: training_overlap(weights, named(name, "val")) for name in ("kitti", "sintel", "spring")}
    assert [name for name, overlap in overlaps.items() if overlap] == flagged.split()
    assert ("may include" in overlaps["kitti"]) == (flagged == "kitti")


@pytest.mark.extended
def test_a_folder_is_recognized_by_name_or_digest_and_is_not_a_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder = tmp_path / "Tartan-C-T-TSKH-spring540x960-M"
    folder.mkdir()
    (folder / "model.safetensors").write_bytes(b"weights")
    (folder / "config.json").write_text('{"data": "spring"}')
    assert training_overlap(str(folder), named("kitti", "val"))
    assert draw_seeds_of([str(folder)]) == draw_seeds_of([])

    folder = folder.rename(tmp_path / "renamed")
    assert not training_overlap(str(folder), named("kitti", "val"))
    known = replace(catalog.NAMED["sea-raft-spring"], sha256=file_sha256(folder / "model.safetensors"))
    monkeypatch.setitem(catalog.NAMED, "sea-raft-spring", known)
    assert training_overlap(str(folder), named("kitti", "val"))


def test_a_plugin_keeps_the_name_of_its_architecture(tmp_path: Path) -> None:
    plugin = tmp_path / "own_spring.py"
    plugin.write_text(
        "import semraft\n\nARCHITECTURES = {'sea-raft-spring': lambda: semraft.load('small')}\n"
    )
    assert "plugin" in semraft.load("sea-raft-spring", plugins=[plugin]).source
