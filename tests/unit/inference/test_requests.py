"""A begun adaptation or submission is refused if it may have had other edits of semraft."""

from pathlib import Path

import pytest

from semraft.inference.requests import EDITS, require_same

EDITED = {EDITS: {"models/update.py": "a"}}


def test_a_request_without_the_record_continues_only_without_edits():
    require_same(Path("begun"), {}, {EDITS: {}})
    with pytest.raises(ValueError, match=r"begun.*models/update\.py"):
        require_same(Path("begun"), {}, EDITED)
    with pytest.raises(ValueError, match=r"models/update\.py"):
        require_same(Path("begun"), {EDITS: {}}, EDITED)


def test_an_edited_file_that_an_upgrade_has_moved_away_is_no_change():
    require_same(Path("begun"), {EDITS: {"ops/kernels/cpu/moved_numba.py": "a"}}, {EDITS: {}})
    with pytest.raises(ValueError, match=r"models/update\.py"):
        require_same(Path("begun"), EDITED, {EDITS: {}})
