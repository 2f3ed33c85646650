"""The written equations equal the fast paths, and an edit of them takes effect with any kernels."""

import ast
import functools
import logging
import re
import runpy
import sys
from operator import attrgetter
from pathlib import Path

import pytest
import torch
from torch.utils.checkpoint import checkpoint

from semraft.models import convnext_update, correlation, encoder, raft, update
from semraft.models.kernel_choice import use_kernels
from semraft.ops.kernels import equations
from tests.unit.models.networks import MODES, NETWORKS, assert_same, build, results

EDITS = {
    "ConvGRU.forward": (update, "tiny", "torch.tanh(", "F.relu("),
    "MotionEncoder.forward": (update, "tiny", "F.relu(self.merge", "torch.cos(self.merge"),
    "UpdateBlock.forward": (update, "tiny", "self.flow_head(hidden)", "-self.flow_head(hidden)"),
    "MaskHead.forward": (update, "tiny", "0.25 * logits", "25 * logits"),
    "upsample_convex": (update, "tiny", ".softmax(dim=2)", ".sigmoid()"),
    "ResidualBlock.forward": (encoder, "tiny", "y + self.shortcut(x)", "y"),
    "BottleneckBlock.forward": (encoder, "small", "y + self.shortcut(x)", "y"),
    "Encoder.forward": (encoder, "tiny", "F.relu(self.stem_norm", "F.softplus(self.stem_norm"),
    "ConvNeXtBlock.forward": (convnext_update, "sea-raft-s", "F.gelu(", "F.softplus("),
    "ConvNeXtUpdate.forward": (convnext_update, "sea-raft-s", "[hidden, context,", "[context, hidden,"),
    "all_pairs": (correlation, "tiny", "/ channels**0.5", "/ channels"),
    "pyramid": (correlation, "tiny", "pool_pyramid(all_pairs", "pool_pyramid(-all_pairs"),
    "pool_pyramid": (correlation, "tiny", "F.avg_pool2d", "F.max_pool2d"),
    "lookup": (correlation, "tiny", "+ 2 * window", "- 2 * window"),
}
"""For each function with a fast path: its module, a network that runs it, a text and its replacement."""


def edit_source(name, old, new, folder, monkeypatch):
    """Replace a function by the one from an edited copy of its file."""
    module = EDITS[name][0]
    source = Path(module.__file__).read_text("utf-8")
    assert old in source
    (folder / "edited.py").write_text(source.replace(old, new), "utf-8")
    owner, _, method = name.partition(".")
    edited = runpy.run_path(str(folder / "edited.py"))[owner]
    monkeypatch.setattr(f"{module.__name__}.{name}", getattr(edited, method) if method else edited)


def test_the_published_equations_have_their_fast_paths():
    assert [name for name, edit in EDITS.items() if equations.is_edited(attrgetter(name)(edit[0]))] == []


@pytest.mark.extended
@NETWORKS
@MODES
def test_the_equations_equal_the_fast_paths(arch, trains):
    with use_kernels("plain"):
        written = results(build(arch), trains)
    assert_same(results(build(arch), trains), written)


@pytest.mark.parametrize("kernels", ["auto", "plain"])
def test_only_plain_kernels_call_the_unedited_equations(kernels):
    model = build("tiny")
    results(model, False)  # Numba would compile slowly under the profiler.
    called = set()
    sys.setprofile(lambda frame, *_: called.add(frame.f_code.co_qualname))
    try:
        with use_kernels(kernels):
            results(model, False)
    finally:
        sys.setprofile(None)
    layers = {name for name, edit in EDITS.items() if edit[1] == "tiny" and "." in name}
    assert called & layers == (layers if kernels == "plain" else set())


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=() if "GRU" in name else pytest.mark.extended) for name in EDITS]
)
def test_an_edit_takes_effect_with_the_default_kernels(name, tmp_path, monkeypatch, caplog):
    _, arch, old, new = EDITS[name]
    model = build(arch)
    before = results(model, False)["flow"]
    edit_source(name, old, new, tmp_path, monkeypatch)
    equations._report_edit.cache_clear()
    with caplog.at_level(logging.INFO):
        after = results(model, False)
    assert caplog.text.count(f"{name} was edited") == 1
    assert (after["flow"] - before).norm() > 2e-3 * before.norm()
    with use_kernels("plain"):
        assert_same(after, results(model, False))


@pytest.mark.parametrize("name", ["ConvGRU.forward", "MotionEncoder.forward"])
def test_an_edited_layer_works_beside_fast_ones_in_half_precision(name, tmp_path, monkeypatch):
    edit_source(name, *EDITS[name][2:], tmp_path, monkeypatch)
    with torch.autocast("cpu", torch.bfloat16):
        found = results(build("tiny"), False)
    assert_same(found, results(build("tiny"), False), tolerance=0.2)


def test_a_wrapper_is_an_edit():
    wrapper = functools.wraps(update.ConvGRU.forward)(lambda *_: None)
    assert equations.is_edited(equations.has_fast_path(wrapper))


def test_an_edited_layer_may_take_other_arguments(monkeypatch):
    monkeypatch.setattr(update.MaskHead, "forward", lambda head, hidden, factor: factor * hidden)
    assert raft.raft_tiny().mask_head(torch.ones(()), 3) == 3


@pytest.mark.parametrize("module", [raft, update, encoder, convnext_update])
def test_the_files_of_the_equations_import_no_fast_path(module):
    nodes = ast.walk(ast.parse(Path(module.__file__).read_text("utf-8")))
    imports = [ast.unparse(node) for node in nodes if isinstance(node, ast.Import | ast.ImportFrom)]
    assert [line for line in imports if re.search(r"\b(fast|kernels)\b", line)] == []


def test_the_manual_edits_lines_that_exist():
    root = Path(__file__).parents[3]
    page = (root / "docs/extend.md").read_text("utf-8")
    edits = re.findall(r'```diff title="(.+)"\n-(.+\n)', page)
    assert [(root / file).read_text("utf-8").count(line) for file, line in edits] == [1, 1]


@pytest.mark.parametrize("kind", ["all-pairs", "on-demand"])
def test_points_that_need_a_gradient_get_it_also_inside_checkpoints(kind, generator):
    def gradients(dtype):
        inputs = [one.to(dtype).requires_grad_() for one in drawn]
        look_up = correlation.make_lookup(*inputs[:2], 2, 1, 3, kind if dtype == torch.float32 else "auto")
        points = inputs[2].detach()
        for _ in range(3):
            points = inputs[2] + checkpoint(look_up, points, use_reentrant=False)[:, 3:5]
        return torch.autograd.grad(points.square().sum(), inputs)

    drawn = [
        *torch.randn(2, 2, 4, 6, 8, generator=generator),
        5 * torch.rand(2, 2, 6, 8, generator=generator),
    ]
    for fast, plain in zip(gradients(torch.float32), gradients(torch.float64), strict=True):
        assert (fast - plain).norm() < 1e-3 * plain.norm()
