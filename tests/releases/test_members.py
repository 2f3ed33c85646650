"""A member or parameter of a stable class is removed only with an upgrade step in the changelog."""

import json

from packaging.version import Version

import semraft
from tests.manual import ROOT
from tests.releases.members import RECORD, find_unannounced

CHANGELOG = (ROOT / "CHANGELOG.md").read_text("utf-8")
LAST_RELEASE = json.loads(RECORD.read_text("utf-8"))


def test_the_changelog_names_what_was_removed_since_the_last_release():
    assert find_unannounced(LAST_RELEASE, CHANGELOG) == []


def test_the_record_is_of_the_last_release():
    present, recorded = Version(semraft.__version__), Version(LAST_RELEASE["release"])
    assert present.minor - recorded.minor in (0, 1), "run `python -m tests.releases.members` on that release"


def test_only_a_later_release_can_announce_a_removal():
    classes = {
        "semraft.Scene": {"resized": "self size fixed= on_demand= keeps_grid="},
        "semraft.config.ModelConfig": {"is_frozen": "self encoder", "freeze": ""},
    }
    record = {"release": "0.22.0", "classes": classes}
    removed = [("semraft.Scene", "keeps_grid"), ("semraft.config.ModelConfig", "is_frozen")]
    assert find_unannounced(record, "is_frozen\n## 0.22.0\n`keeps_grid`") == removed
    assert find_unannounced(record, "`ModelConfig.is_frozen`, `keeps_grid`\n## 0.22.0\n") == []
