"""Every value of other code's logs keeps the run and the tag that logged it."""

from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from torch.utils.tensorboard import SummaryWriter

from semraft.runs.foreign.curves import find_curve_files, read_curves

KITTI = "epe_image_mean"
MEANINGS = {
    ("", "epe"): {("train", "epe")},
    ("", "kitti-epe"): {("kitti", KITTI)},
    ("", "val/kitti-epe"): {("kitti", KITTI), ("kitti-val", KITTI)},
    ("", "test/kitti-epe"): {("kitti-test", KITTI)},
    ("", "train/kitti-epe"): {("kitti-train", KITTI)},
    ("", "loss/semantic"): {("", "loss/semantic")},
    ("", "best_epe"): {("", "best_epe")},
    ("val", "epe"): {("val", "epe")},
    ("val", "miou"): {("", "val/miou")},
    ("test", "epe"): {("test", "epe")},
    ("1px", "train"): {("train", "1px")},
    ("1px", "val"): {("val", "1px")},
    ("norm/grad", "encoder"): {("", "norm/grad/encoder")},
}
"""Where a subfolder's tag may be shown. Those with a key of GROUPS are written by `add_scalars`."""
GROUPS = ("1px", "norm/grad")
LAYOUTS = ("{}-seed{}", "{}/seed_{}/logs", "seed{1}/{0}", "{}_s{}/version_{start}")
VARIANTS = st.from_regex(r"(base|v1|w0\.5|raft)(_iters_\d\d?|-\d|_run\d)?", fullmatch=True)
RUNS = st.dictionaries(
    st.tuples(VARIANTS, st.integers(0, 2)),
    st.tuples(st.sets(st.sampled_from(list(MEANINGS)), min_size=1), st.lists(st.integers(2, 5), max_size=2)),
    min_size=2,
    max_size=3,
)
"""The tags of each run, and the hundreds of steps at which it restarts."""


def write_start(folder, tags, steps, values, purge_step):
    """Log a new value for each tag and step, and return them."""
    logged = {(tag, step): next(values) for step in steps for tag in sorted(tags)}
    subfolders = {place for place, _ in tags} - {*GROUPS} | {""}
    writers = {place: SummaryWriter(folder / place, purge_step=purge_step) for place in subfolders}
    for ((place, tag), step), value in logged.items():
        if place in GROUPS:
            writers[""].add_scalars(place, {tag: value}, step)
        else:
            writers[place].add_scalar(tag, value, step, new_style=1024 * value % 2 == 0)
    for writer in writers.values():
        writer.close()
    return logged


@pytest.mark.extended
@settings(max_examples=25, deadline=None, derandomize=True)
@given(RUNS, st.sampled_from(LAYOUTS), st.booleans())
def test_each_value_keeps_its_run_and_tag(runs, layout, purges):
    values = (number / 1024 for number in count(1))
    expected = {}
    with TemporaryDirectory() as root:
        for key, (tags, restarts) in runs.items():
            logged = {}
            for start, first in enumerate([1, *restarts]):
                folder = Path(root, layout.format(*key, start=start))
                steps = range(100 * first, 100 * first + 400, 100)
                logged = {it: logged[it] for it in logged if it[1] < steps[0]}
                logged |= write_start(folder, tags, steps, values, steps[0] if purges else None)
            expected |= {value: (key, tag, step) for (tag, step), value in logged.items()}
        found = read_curves(find_curve_files(Path(root)))
    shown = [
        (curves.run, split, step, metric, value)
        for curves in found
        for split, rows in (curves.logged | {"": curves.others}).items()
        for step, row in rows.items()
        for metric, value in row.items()
    ]
    assert sorted(value for *_, value in shown) == sorted(expected)
    variants = set()
    for run, split, step, metric, value in shown:
        (variant, seed), tag, logged_step = expected[value]
        assert (split, metric) in MEANINGS[tag]
        assert step == logged_step
        assert run.seed == seed or len({seed for _, seed in runs}) == 1  # A shared folder names no run.
        variants.add((variant, run.variant))
    assert len(found) == len(runs)
    assert len(variants) == len(dict(variants)) == len({run.variant for run, *_ in shown})
