"""A job that starts again says what has changed, without digests."""

import logging

import pytest

from semraft.inference.jobs.identity import report_change
from semraft.inference.requests import EDITS, USER_PARTS

EARLIER = {"settings": {"weights": "e7a94e49", "every": 1}}


@pytest.mark.parametrize(
    ("settings", "ending"),
    [
        ({"weights": "4ca1c119"}, "in the weights"),
        ({USER_PARTS: "4ca1c119"}, "in the network's code or settings"),
        ({EDITS: {"models/raft.py": "0f"}}, "network's code (models/raft.py)"),
        ({"every": 2}, "in every (from 1 to 2)"),
    ],
)
def test_the_message_names_the_change(settings, ending, caplog):
    now = {"settings": EARLIER["settings"] | settings}
    with caplog.at_level(logging.INFO, "semraft"):
        report_change("clip", EARLIER, now)
    assert caplog.messages[-1].endswith(ending)
    assert "4ca1c119" not in caplog.text
