"""A finished job of release 0.4.0, whose weights cannot be compared after torch was installed again."""

import json
import os

import pytest

import semraft
from semraft.system.notices import SemraftWarning
from semraft.video.sequence.jobs import identity
from semraft.video.sequence.jobs.resume import PROGRESS, SETTINGS
from tests.unit.data.frames.clips import frame, write_clip
from tests.unit.video.sequence.jobs import contents


@pytest.mark.extended
def test_its_results_are_not_passed_off_as_those_of_other_weights(tmp_path, monkeypatch):
    video = write_clip(tmp_path / "a.mp4", [frame(number) for number in range(3)])
    out = tmp_path / "out"
    model = semraft.load()
    options = {"formats": ["flo"], "num_updates": 1, "finish": "none", "start": "zero"}
    with monkeypatch.context() as patch:
        patch.setattr(identity, "METHOD_REVISION", 0)
        semraft.predict_files(model, video, out, **options)
    (settings,) = out.rglob(SETTINGS)
    stored = json.loads(settings.read_text("utf-8"))
    del stored["request"]
    settings.write_text(json.dumps(stored))
    os.utime(settings.with_name(PROGRESS), (0, 0))
    before = contents(out)

    with pytest.warns(SemraftWarning, match="keeping .* other weights"):
        semraft.predict_files(model, video, out, **options)
    list(model.parameters())[-1].data += 1
    with pytest.raises(ValueError, match=r"weights cannot be compared.*restart"):
        semraft.predict_files(model, video, out, **options)
    assert contents(out) == before
    semraft.predict_files(model, video, out, restart=True, **options)
    assert contents(out)["a_000000.flo"] != before["a_000000.flo"]
