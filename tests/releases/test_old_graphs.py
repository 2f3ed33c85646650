"""The graphs that earlier releases export have the outputs of today's graphs."""

import json

import numpy as np
import pytest
import torch

from tests.releases.stored import files_of
from tests.releases.write_classes import EXPORT
from tests.releases.write_files import made_up_images, run

pytestmark = [pytest.mark.slow, files_of("graph"), pytest.mark.usefixtures("in_a_copy")]


def test_an_exported_graph_keeps_its_outputs_and_classes():
    run(f"export with-decoder.pt again.pt2 {EXPORT}")
    frames = torch.from_numpy(np.resize(made_up_images(), (2, 128, 128, 3))).split(1)
    old_notes, new_notes = {"classes": ""}, {"classes": ""}
    old = torch.export.load("graph.pt2", extra_files=old_notes).module()(*frames)
    new = torch.export.load("again.pt2", extra_files=new_notes).module()(*frames)
    assert len(old) == 4  # The flow, the classes of both frames, and the uncertainty.
    torch.testing.assert_close(new[: len(old)], old, atol=1e-3, rtol=0)
    assert json.loads(new_notes["classes"]) == json.loads(old_notes["classes"])
