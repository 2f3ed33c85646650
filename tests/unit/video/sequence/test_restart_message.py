"""A job that starts again says what has changed, without digests."""

import logging

import pytest

from semraft.inference.identity.requests import EDITS
from semraft.video.sequence.jobs.identity import report_change

EARLIER = {"settings": {"weights": "e7a94e49", "every": 1}, "request": {"weights": "aa"}}


@pytest.mark.parametrize(
    ("settings", "weights", "ending"),
    [
        ({"weights": "4ca1c119"}, "bb", "in the weights"),
        ({"weights": "4ca1c119"}, "aa", "in the network's code or settings"),
        ({"weights": "4ca1c119", EDITS: {"models/raft.py": "0f"}}, "aa", "network's code (models/raft.py)"),
        ({"every": 2}, "aa", "in every (from 1 to 2)"),
    ],
)
def test_the_message_names_the_change(settings, weights, ending, caplog):
    now = {"settings": EARLIER["settings"] | settings, "request": {"weights": weights}}
    with caplog.at_level(logging.INFO, "semraft"):
        report_change("clip", EARLIER, now)
    assert caplog.messages[-1].endswith(ending)
    assert "4ca1c119" not in caplog.text
