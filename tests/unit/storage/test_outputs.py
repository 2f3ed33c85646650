"""An output file and the record of its folder."""

import json
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from semraft.storage import output_record
from semraft.storage.atomic import write_text
from semraft.storage.identity import Identity
from semraft.storage.output_file import OutputFile, open_output
from semraft.storage.output_folder import EARLIER, RECORD, OutputFolder, name_starts
from tests.patience import PATIENCE_S


@pytest.fixture(autouse=True)
def in_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in "ab":
        Path(name).write_text(name, "utf-8")


def write(text, inputs=("a",), file="out.txt", **options):
    with open_output(Path(file), "scores", inputs, False, options=options).writing():
        write_text(file, text)


def kept():
    return sorted(path.read_text("utf-8") for path in Path(EARLIER).rglob("*.txt"))


def test_a_request_replaces_only_one_that_it_includes():
    write("first")
    write("second", inputs=("b", "a"))
    for inputs, options in ((("a",), {}), (("a", "b"), {"step": 0})):
        with pytest.raises(ValueError, match=r"out\.txt.*overwrite"):
            write("third", inputs, **options)
    assert (Path("out.txt").read_text("utf-8"), kept()) == ("second", [])


def test_the_result_of_a_changed_input_is_kept_unless_it_is_the_same():
    for content, result in (("1", "first"), ("2", "first"), ("3", "second"), ("4", "third")):
        Path("a").write_text(content, "utf-8")
        write(result)
    assert kept() == ["first", "second"]


def test_a_failed_repetition_leaves_the_result_of_a_changed_input_in_place():
    write("first")
    Path("a").write_text("changed", "utf-8")
    with pytest.raises(KeyError), open_output(Path("out.txt"), "scores", ["a"], False).writing():
        raise KeyError
    assert (Path("out.txt").read_text("utf-8"), Path(EARLIER).exists()) == ("first", False)


def test_a_torn_line_costs_no_later_one():
    write("first", file="other.txt")
    Path(RECORD).write_bytes(Path(RECORD).read_bytes()[:-20])
    write("first")
    write("second")
    assert json.loads(Path(RECORD).read_bytes().splitlines()[1])["file"] == "out.txt"


def test_a_line_that_was_read_in_part_is_read_again():
    line = b'{"file": "x.flo", "pair": 3}\n'
    Path(RECORD).write_bytes(line[:9])
    folder = OutputFolder(Path())
    Path(RECORD).write_bytes(line)
    folder.add({"file": "y.flo"})
    assert list(folder.lines) == ["x.flo", "y.flo"]


def test_the_second_of_two_writers_finds_the_result_of_the_first():
    first, second = (OutputFile(Path("out.txt"), "scores", identity=Identity(data={n: [n]})) for n in "ab")
    has_entered = threading.Event()

    def write_second():
        with second.writing():
            has_entered.set()
            write_text("out.txt", "second")

    with ThreadPoolExecutor(1) as thread:
        with first.writing():
            later = thread.submit(write_second)
            assert not has_entered.wait(0.1)
            write_text("out.txt", "first")
        with pytest.raises(ValueError, match="another input"):
            later.result(PATIENCE_S)
    assert Path("out.txt").read_text("utf-8") == "first"


def test_an_output_is_written_through_a_link():
    Path("disk").mkdir()
    try:
        Path("out.txt").symlink_to("disk/real.txt")
    except OSError:
        pytest.skip("Windows needs a privilege for symbolic links")
    for text in ("first", "second"):
        write(text)
        assert (Path("out.txt").is_symlink(), Path("disk/real.txt").read_text("utf-8")) == (True, text)
    assert {path.name for path in Path("disk").iterdir()} == {"real.txt", RECORD}


def test_the_lines_of_other_files_are_not_parsed(monkeypatch):
    names = ["1_000000.flo", *(f"{video}_000001.flo" for video in range(2, 3000)), "1_pairs.csv"]
    Path(RECORD).write_text("".join(f"{json.dumps({'file': name})}\n" for name in names), "utf-8")
    parsed = []
    monkeypatch.setattr(output_record, "BLOCK_BYTES", 1000)
    monkeypatch.setattr(output_record, "parse_json", lambda _, text: parsed.append(text) or json.loads(text))
    assert list(OutputFolder(Path(), wanted=name_starts("1")).lines) == [names[0], names[-1]]
    assert len(parsed) == 2
