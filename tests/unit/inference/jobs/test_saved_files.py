"""A job never damages a file that the user has saved. It continues rightly, or it refuses."""

import shutil
from pathlib import Path

import pytest

import semraft
from semraft.inference.jobs.publisher import Publisher
from semraft.inference.jobs.resume import Workspace
from semraft.storage.output_folder import EARLIER, RECORD
from tests.helpers import combinations_of
from tests.unit.inference.jobs.drives import drive_frames, write_folder
from tests.unit.inference.jobs.jobs import contents

pytestmark = [pytest.mark.extended, pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")]

OUT = Path("out")
TABLE = OUT / "drive_pairs.csv"
SETTINGS = OUT / "drive_settings.json"


@pytest.fixture(scope="module")
def drive(tmp_path_factory):
    return write_folder(tmp_path_factory.mktemp("input") / "drive", drive_frames())


@pytest.fixture(scope="module")
def predict(drive):
    network = semraft.load()
    defaults = {"formats": ["pairs"], "fast": True, "frames_per_s": 10, "workers": 1}
    return lambda out=OUT, **options: semraft.predict_files(network, drive, out, **defaults | options)


@pytest.fixture(scope="module")
def whole(predict, tmp_path_factory):
    """The folder of an uninterrupted job."""
    out = tmp_path_factory.mktemp("whole")
    predict(out)
    return out


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def after_third_pair(patch, action):
    publish = Publisher.publish

    def publish_and_act(self, *arguments, **options):
        publish(self, *arguments, **options)
        if self.progress.done == 3:
            action()

    patch.setattr(Publisher, "publish", publish_and_act)


def interrupt():
    raise KeyboardInterrupt


def stop(predict, is_killed=False):
    """Stop after three pairs. A killed job has saved its progress only after the first."""
    save = Workspace.save
    with pytest.MonkeyPatch.context() as patch:
        after_third_pair(patch, interrupt)
        if is_killed:
            patch.setattr(Workspace, "save", lambda self, state, **_: state.done == 1 and save(self, state))
        with pytest.raises(KeyboardInterrupt):
            predict()


def edit(path, change):
    path.write_bytes(content := change(path.read_bytes()))
    return content


def add_column(content):
    return content.replace(b"\n", b",checked\n")


def add_line(content):
    return content + b"my note\n"


def change_digit(content):
    head, _, tail = content.rpartition(b",2,")
    return head + b",7," + tail


def save_on_windows(content):
    return b"\xef\xbb\xbf" + content.replace(b"\n", b"\r\n")


def assert_refused(predict, cause, **options):
    before = contents(Path())
    with pytest.raises(ValueError, match=f"{cause}.*overwrite=True"):
        predict(**options)
    assert contents(Path()) == before


@pytest.mark.slow
@pytest.mark.parametrize(
    ("change", "is_killed"),
    combinations_of(
        [add_column, add_line, change_digit],
        [False, True],
        short=[(add_column, False), (add_line, True), (change_digit, True)],
    ),
)
def test_an_edited_table_stops_its_job_until_it_is_overwritten(predict, whole, change, is_killed):
    stop(predict, is_killed)
    edit(TABLE, change)
    for options in ({}, {"restart": True}, {"field_of_view": 70}):
        assert_refused(predict, "pairs.csv was changed", **options)
    predict(overwrite=True)
    assert TABLE.read_bytes() == (whole / TABLE.name).read_bytes()


@pytest.mark.parametrize("is_killed", [False, True])
def test_a_copy_with_other_line_endings_ends_with_the_same_files(predict, whole, is_killed):
    stop(predict, is_killed)
    edit(TABLE, save_on_windows)
    shutil.copytree(OUT, "copy")
    predict("copy")
    assert contents(Path("copy")) == contents(whole)


def test_a_finished_table_with_other_line_endings_does_not_block_a_restart(predict, whole):
    shutil.copytree(whole, OUT)
    edit(TABLE, save_on_windows)
    predict(restart=True)
    assert TABLE.read_bytes() == (whole / TABLE.name).read_bytes()


def test_a_table_that_is_saved_while_its_job_runs_is_continued_or_kept(predict, whole, monkeypatch):
    with monkeypatch.context() as patch:
        after_third_pair(patch, lambda: edit(TABLE, save_on_windows))
        predict()
    assert TABLE.read_bytes() == (whole / TABLE.name).read_bytes()
    after_third_pair(monkeypatch, lambda: edit(TABLE, add_line))
    with pytest.raises(ValueError, match="was changed"):
        predict(restart=True)
    assert TABLE.read_bytes().endswith(b"\nmy note\n")


def test_overwrite_resumes_a_job_whose_files_are_unchanged(predict, caplog):
    stop(predict)
    with caplog.at_level("INFO", "semraft"):
        predict(overwrite=True)
    assert "resuming after 3" in caplog.text


def test_edited_settings_are_kept(predict, whole):
    shutil.copytree(whole, OUT)
    edit(SETTINGS, add_line)
    assert_refused(predict, "settings.json was changed", field_of_view=70)


def test_an_edited_table_among_the_earlier_results_is_kept(predict, whole):
    shutil.copytree(whole, OUT)
    predict(formats=["moving"], field_of_view=70, restart=True)
    edited = edit(OUT / EARLIER / TABLE.name, add_line)
    predict(field_of_view=70)
    predict(formats=["moving"], field_of_view=60, restart=True)
    assert edited in contents(OUT / EARLIER).values()


def test_a_copy_without_the_record_is_refused_with_the_name_of_the_record(predict, whole):
    shutil.copytree(whole, OUT, ignore=shutil.ignore_patterns(".*"))
    assert_refused(predict, RECORD, restart=True)
    predict(overwrite=True)
    assert contents(OUT) == contents(whole)
