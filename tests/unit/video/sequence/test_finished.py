"""A finished job of release 0.4.0, which has not stored its request."""

import json

import pytest

import semraft
from semraft.video.sequence.jobs import identity
from semraft.video.sequence.jobs.resume import SETTINGS
from tests.unit.data.frames.clips import frame, write_clip
from tests.unit.video.sequence.jobs import contents


@pytest.mark.extended
def test_its_results_are_replaced_only_on_request(tmp_path, monkeypatch):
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
    before = contents(out)

    list(model.parameters())[-1].data += 1
    with pytest.raises(ValueError, match=r"cannot be compared.*restart"):
        semraft.predict_files(model, video, out, **options)
    assert contents(out) == before
    semraft.predict_files(model, video, out, restart=True, **options)
    assert contents(out)["a_000000.flo"] != before["a_000000.flo"]
