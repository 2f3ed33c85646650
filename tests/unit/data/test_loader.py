import dataclasses
import errno
import gc
import multiprocessing
import os
import random
import signal
import threading
from collections import Counter
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import cv2
import numpy as np
import psutil
import pytest
import torch
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils.data._utils.pin_memory import pin_memory

from semraft.config import DataConfig, OptimConfig, WorldConfig
from semraft.config.per_dataset import parse_mixture, parse_roots
from semraft.data import loader_processes, open_dataset
from semraft.data.loader import _batches_on_device, _Steps, training_batches, training_sample
from semraft.data.loader_processes import load_items
from semraft.data.mixture import BLOCK, block_shares, sample_address
from semraft.data.sample_cache import keep_in_memory
from semraft.data.subsets import limit_pairs, validation_draw
from semraft.sample import OPTIONAL_FIELDS, DamagedFile, FlowSample, Pair, WrongSize, unreadable_is_damaged
from semraft.system import IS_WINDOWS
from tests.helpers import collate, global_numpy, make_sample
from tests.systems import native
from tests.unit.data.fake_trees import write_kitti
from tests.unit.data.memory_dataset import CONFIG, assert_same, make_dataset, read

pytestmark = pytest.mark.filterwarnings("ignore:This process .* is multi-threaded:DeprecationWarning")

OPTIM = OptimConfig(steps=5, batch=4)


# ---- dataset specifications --------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("viper", (("viper", 1.0),)),
        ("viper,kitti", (("viper", 1.0), ("kitti", 1.0))),
        (" viper:0.7, virtual-kitti:0.3 ", (("viper", 0.7), ("virtual-kitti", 0.3))),
    ],
)
def test_a_mixture_is_read(text: str, expected: tuple[tuple[str, float], ...]) -> None:
    assert parse_mixture(text) == expected


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("", "empty"),
        ("viper,", "empty"),
        (":0.3", "empty"),
        ("viper,viper", "twice"),
        ("viper:0.7,kitti", "kitti has no weight"),
        ("viper,kitti:0.7", "viper has no weight"),
        ("viper:much", "'much'.*number"),
        ("viper:0", "above 0"),
        ("viper:-1", "above 0"),
        ("viper:nan", "above 0"),
        ("viper:inf", "above 0"),
    ],
)
def test_a_wrong_mixture_is_named(text: str, says: str) -> None:
    with pytest.raises(ValueError, match=says):
        parse_mixture(text)


def test_roots(tmp_path: Path) -> None:
    (tmp_path / "kitti").mkdir()
    assert parse_roots("", ["viper", "kitti"]) == {"viper": None, "kitti": None}
    assert parse_roots(str(tmp_path), ["viper", "kitti"]) == {"viper": tmp_path, "kitti": tmp_path / "kitti"}
    assert parse_roots("viper=/a, kitti=/b/c=d", ["kitti", "world"]) == {
        "kitti": Path("/b/c=d"),
        "world": None,
    }


@pytest.mark.parametrize("name", ["seed=3,lr=1e-4", "a,b", "kitti=2015", "x,viper=y"])
def test_roots_may_contain_separator_characters(
    tmp_path: Path, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder = tmp_path / name
    folder.mkdir()
    assert parse_roots(str(folder), ["sintel"]) == {"sintel": folder}
    assert parse_roots(f"kitti-2012=/k,sintel={folder}", ["sintel"]) == {"sintel": folder}
    assert parse_roots(f"sintel={folder},kitti-2012=/k", ["sintel", "kitti-2012"]) == {
        "sintel": folder,
        "kitti-2012": Path("/k"),
    }
    monkeypatch.chdir(tmp_path)
    assert parse_roots(name, ["sintel"]) == {"sintel": Path(name)}


@pytest.mark.parametrize(
    ("text", "says"),
    [("viper=,kitti=/b", "viper has no value"), ("viper=/a,viper=/b", "viper appears twice")],
)
def test_wrong_roots_are_named(text: str, says: str) -> None:
    with pytest.raises(ValueError, match=f"^data.root .*{says}"):
        parse_roots(text, ["viper", "kitti"])


@pytest.mark.usefixtures("as_command")
def test_a_table_is_chosen_for_all_or_by_name() -> None:
    assert DataConfig(label_table="train-ids").table_of("kitti") == "train-ids"
    by_name = DataConfig(label_table="kitti=train-ids,viper=viper-ids")
    assert [by_name.table_of(name) for name in ("kitti", "viper", "kitti-2012")] == [
        "train-ids",
        "viper-ids",
        None,
    ]
    with pytest.raises(ValueError, match=r"--data\.label-table is trainIds: expected label-ids or train-ids"):
        DataConfig(label_table="kitti=trainIds")


def test_a_frame_smaller_than_the_crop_is_refused_unless_enlarging_was_asked_for(tmp_path: Path) -> None:
    write_kitti(tmp_path / "training", [1])
    kitti = open_dataset("kitti", tmp_path, "train", WorldConfig())
    config = DataConfig(crop=(64, 64))
    with pytest.raises(WrongSize, match=r"000001_10.png: .*9x6 .*64x64.*enlarge"):
        training_sample(0, 0, [kitti], [1.0], config)
    enlarged = training_sample(0, 0, [kitti], [1.0], dataclasses.replace(config, small_frames="enlarge"))
    assert enlarged.sample.valid.shape == (64, 64)


# ---- the order of samples ----------------------------------------------------------------------------------


def test_every_pair_is_used_once_before_any_is_used_again() -> None:
    orders = [
        [sample_address(epoch * 7 + place, 3, [7], [1.0])[1] for place in range(7)] for epoch in range(60)
    ]
    assert all(sorted(order) == list(range(7)) for order in orders)
    assert len({tuple(order) for order in orders}) > 50


def test_shares_are_exact_in_every_block_and_pairs_of_each_set_take_turns() -> None:
    lengths, weights = [7, 230, 31], [5.0, 3.0, 1.0]
    addresses = [sample_address(number, 11, lengths, weights) for number in range(10 * BLOCK)]
    for first in range(0, 10 * BLOCK, BLOCK):
        block = addresses[first : first + BLOCK]
        assert Counter(dataset for dataset, _ in block) == {0: 56, 1: 33, 2: 11}
    for dataset, length in enumerate(lengths):
        pairs = [pair for which, pair in addresses if which == dataset]
        for epoch in range(len(pairs) // length):
            assert sorted(pairs[epoch * length : (epoch + 1) * length]) == list(range(length))


def test_the_order_depends_on_the_seed_and_on_nothing_else() -> None:
    numbers = list(range(300))
    random.Random(0).shuffle(numbers)
    for lengths, weights in (([40, 25], [2.0, 1.0]), ([40], [1.0])):
        shuffled = {number: sample_address(number, 5, lengths, weights) for number in numbers}
        in_order = [sample_address(number, 5, lengths, weights) for number in range(300)]
        assert [shuffled[number] for number in range(300)] == in_order
        assert in_order != [sample_address(number, 6, lengths, weights) for number in range(300)]


def test_a_weight_that_would_never_be_drawn_is_refused() -> None:
    assert block_shares((1.0, 1.0, 1.0)) == (34, 33, 33)
    assert sum(block_shares((0.7, 0.3))) == BLOCK
    with pytest.raises(ValueError, match=r"weight 0\.001"):
        block_shares((1.0, 0.001))


# ---- samples and batches -----------------------------------------------------------------------------------


def test_a_sample_depends_on_seed_and_number_alone() -> None:
    arguments = [make_dataset()], [1.0], CONFIG
    first = training_sample(3, 42, *arguments).sample
    global_numpy().seed(1)  # The global seed must not matter.
    again = training_sample(3, 42, *arguments).sample
    np.testing.assert_array_equal(first.image1, again.image1)
    same_pair = next(n for n in range(7, 14) if training_sample(n, 42, *arguments).sample.id == first.id)
    assert not np.array_equal(training_sample(same_pair, 42, *arguments).sample.image1, first.image1)
    others = [training_sample(n, 43, *arguments).sample for n in range(7)]
    same_id = next(sample for sample in others if sample.id == first.id)
    assert not np.array_equal(same_id.image1, first.image1)


@pytest.mark.extended
@pytest.mark.parametrize("workers", [1, 2])
def test_workers_do_not_change_the_batches(workers: int) -> None:
    datasets, weights = [make_dataset("one"), make_dataset("two", 4)], [2.0, 1.0]
    alone = list(training_batches(datasets, weights, CONFIG, 42, OPTIM))
    config = dataclasses.replace(CONFIG, workers=workers)
    together = list(training_batches(datasets, weights, config, 42, OPTIM))
    assert len(alone) == len(together) == 5
    for one, other in zip(alone, together, strict=True):
        assert_same(one, other)


def test_the_loader_resumes_where_it_stopped() -> None:
    whole = list(training_batches([make_dataset()], [1.0], CONFIG, 42, OPTIM))
    rest = list(training_batches([make_dataset()], [1.0], CONFIG, 42, OPTIM, first_step=3))
    assert len(rest) == 2
    for one, other in zip(whole[3:], rest, strict=True):
        assert_same(one, other)


def test_the_parts_of_two_processes_are_the_batch_of_one() -> None:
    whole = list(training_batches([make_dataset()], [1.0], CONFIG, 42, OPTIM))
    parts = [
        list(training_batches([make_dataset()], [1.0], CONFIG, 42, OPTIM, 0, rank, 2)) for rank in (0, 1)
    ]
    for step, (batch, _) in enumerate(whole):
        left, right = parts[0][step].batch, parts[1][step].batch
        assert batch.ids == left.ids + right.ids
        assert torch.equal(batch.image2, torch.cat([left.image2, right.image2]))
        assert torch.equal(batch.flow, torch.cat([left.flow, right.flow]))


def test_a_batch_has_only_the_fields_that_all_datasets_share() -> None:
    knowing, other = make_dataset("one"), make_dataset("two")
    other = dataclasses.replace(other, provides=other.provides - {"occluded1"})
    for datasets, is_there in (([knowing], True), ([knowing, other], False)):
        weights = [1.0] * len(datasets)
        batches = training_batches(datasets, weights, CONFIG, 42, dataclasses.replace(OPTIM, batch=1))
        assert {batch.occluded1 is not None for batch, _ in batches} == {is_there}


@pytest.mark.extended
def test_a_batch_that_processes_cannot_share_is_refused_at_once() -> None:
    with pytest.raises(ValueError, match=r"batch 4 .* 3 processes"):
        training_batches([make_dataset()], [1.0], CONFIG, 42, OPTIM, 0, 0, 3)
    with pytest.raises(ValueError, match="empty: no usable pair"):
        training_batches([make_dataset("empty", 0)], [1.0], CONFIG, 42, OPTIM)


def test_loading_leaves_the_global_generators_alone() -> None:
    """By default, DataLoader takes its seed from torch's global generator."""
    state = torch.get_rng_state()
    numpy = global_numpy().get_state()[1].copy()
    for workers in (0, 1):
        list(
            training_batches([make_dataset()], [1.0], dataclasses.replace(CONFIG, workers=workers), 1, OPTIM)
        )
    assert torch.equal(torch.get_rng_state(), state)
    assert np.array_equal(global_numpy().get_state()[1], numpy)


@pytest.mark.extended
def test_reading_and_augmenting_the_world_leaves_the_global_generators_alone() -> None:
    state = torch.get_rng_state()
    numpy = global_numpy().get_state()[1].copy()
    dataset = open_dataset("world", None, "train", WorldConfig(size=(64, 72), scenes=2))
    list(training_batches([dataset], [1.0], CONFIG, 1, OptimConfig(steps=1, batch=2)))
    assert torch.equal(torch.get_rng_state(), state)
    assert np.array_equal(global_numpy().get_state()[1], numpy)


def test_workers_survive_a_parent_that_has_used_opencv_threads() -> None:
    """In a forked worker, `cv2.setNumThreads(1)` would wait for threads that the fork did not copy."""
    large = np.zeros((1500, 2000, 3), np.uint8)
    for _ in range(3):
        cv2.GaussianBlur(cv2.resize(large, (1900, 1400)), (9, 9), 2)
    config = dataclasses.replace(CONFIG, workers=1)
    assert len(list(training_batches([make_dataset()], [1.0], config, 42, OPTIM))) == 5


@pytest.mark.extended
def test_workers_leave_the_garbage_of_their_parent_alone(tmp_path: Path) -> None:
    """The destructor of a video decoder would wait forever for threads that the fork did not copy."""

    class Decoder:
        def __init__(self) -> None:
            self.cycle = self

        def __del__(self) -> None:
            (tmp_path / str(os.getpid())).touch()

    def collecting(pair: Pair) -> FlowSample:
        assert gc.isenabled()
        gc.collect()
        return read(pair)

    dataset = dataclasses.replace(make_dataset(), read=collecting)
    config = dataclasses.replace(CONFIG, workers=1)
    batches = training_batches([dataset], [1.0], config, 42, OptimConfig(steps=1, batch=1))
    Decoder()
    assert len(list(batches)) == 1
    assert gc.isenabled()
    gc.collect()
    assert [path.name for path in tmp_path.iterdir()] == [str(os.getpid())]


def test_a_worker_that_hangs_ends_with_the_loader(monkeypatch: pytest.MonkeyPatch) -> None:
    """Workers ignore SIGTERM, so Python would wait for this one forever at exit."""
    monkeypatch.setattr("torch.utils.data._utils.MP_STATUS_CHECK_INTERVAL", 0.1)
    config = dataclasses.replace(CONFIG, workers=1)
    batches = training_batches([make_dataset()], [1.0], config, 42, OPTIM)
    next(batches)
    (worker,) = multiprocessing.active_children()
    psutil.Process(worker.pid).suspend()
    batches.close()
    survives = worker.is_alive()
    worker.kill()
    assert not survives


# ---- corrupt files -----------------------------------------------------------------------------------------


@pytest.mark.parametrize("workers", [0, 1])
def test_a_damaged_pair_stops_the_run_by_name(workers: int) -> None:
    config = dataclasses.replace(CONFIG, workers=workers)
    with pytest.raises(DamagedFile) as caught:
        list(training_batches([make_dataset(damaged=(2,))], [1.0], config, 42, OPTIM))
    assert str(caught.value) == native("/data/one/002.flo: is truncated")


@pytest.mark.extended
def test_a_damaged_pair_is_skipped_and_named() -> None:
    config = dataclasses.replace(CONFIG, damaged="skip")
    damaged = [make_dataset(damaged=(2, 5))]
    batches = list(training_batches(damaged, [1.0], config, 42, OPTIM))
    skipped = [entry for _, entries in batches for entry in entries]
    due = [number for number in range(20) if sample_address(number, 42, [7], [1.0])[1] in (2, 5)]
    assert sorted({entry["sample_number"] for entry in skipped}) == due
    assert {entry["id"] for entry in skipped} == {"one/002", "one/005"}
    assert skipped[0]["dataset"] == "one"
    assert skipped[0]["path"] == native(f"/data/{skipped[0]['id']}.flo")
    assert skipped[0]["reason"] == "is truncated"
    for workers in (0, 2):
        again = training_batches(damaged, [1.0], dataclasses.replace(config, workers=workers), 42, OPTIM)
        for one, other in zip(batches, again, strict=True):
            assert_same(one, other)
    ids = [name for batch, _ in batches for name in batch.ids]
    sound = [
        name
        for batch, _ in training_batches([make_dataset()], [1.0], CONFIG, 42, OPTIM)
        for name in batch.ids
    ]
    assert [n for n in range(20) if ids[n] != sound[n]] == due


@pytest.mark.parametrize("number", [errno.ENOENT, errno.EACCES, errno.EIO])
def test_a_file_that_cannot_be_opened_is_damaged(number: int) -> None:
    def refused(pair: Pair) -> FlowSample:
        if pair.id == "one/002":
            named = () if number == errno.EIO else (str(pair.files["flow"]),)  # Some errors name no file.
            raise OSError(number, os.strerror(number), *named)
        return read(pair)

    dataset = dataclasses.replace(make_dataset(), read=refused)
    config = dataclasses.replace(CONFIG, damaged="skip")
    due = next(n for n in range(20) if sample_address(n, 42, [7], [1.0])[1] == 2)
    (skipped,) = training_sample(due, 42, [dataset], [1.0], config).skipped
    assert (skipped["id"], skipped["path"]) == ("one/002", native("/data/one/002.flo"))
    assert skipped["reason"] == f"can't be read: {os.strerror(number)}"
    with pytest.raises(DamagedFile, match=r"[/\\]data[/\\]one[/\\]002\.flo: can't be read"):
        training_sample(due, 42, [dataset], [1.0], CONFIG)
    with pytest.raises(OSError, match="Too many"), unreadable_is_damaged(dataset.pairs[0]):
        raise OSError(errno.EMFILE, "Too many open files")


@pytest.mark.extended
def test_the_death_of_a_worker_is_an_error_of_the_next_batch(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(loader_processes, "POLL_S", 0.1)
    child_ended = signal.SIGINT if IS_WINDOWS else signal.SIGCHLD  # Windows has no SIGCHLD.
    before = signal.getsignal(child_ended)
    optim = dataclasses.replace(OPTIM, steps=50)
    batches = training_batches([make_dataset()], [1.0], dataclasses.replace(CONFIG, workers=2), 1, optim)
    next(batches)
    workers = multiprocessing.active_children()
    assert signal.getsignal(child_ended) == before
    workers[0].kill()
    workers[0].join()
    with pytest.raises(ChildProcessError, match=r"loader.*killed.*memory"):
        list(batches)
    assert not any(worker.is_alive() for worker in workers)


def test_workers_deliver_under_a_long_temporary_folder(tmp_path, monkeypatch):
    folder = tmp_path / ("job" * 30)
    folder.mkdir()
    monkeypatch.setattr("tempfile.tempdir", str(folder))
    monkeypatch.setitem(multiprocessing.current_process()._config, "tempdir", str(folder))
    with_workers, without = (
        training_batches([make_dataset()], [1.0], dataclasses.replace(CONFIG, workers=workers), 42, OPTIM)
        for workers in (1, 0)
    )
    for batch, expected in zip(with_workers, without, strict=True):
        assert_same(batch, expected)


def test_a_result_that_a_worker_cannot_send_is_an_error():
    def failing(pair):
        raise OSError(errno.EMFILE, threading.Lock())

    dataset = dataclasses.replace(make_dataset(), read=failing)
    batches = training_batches([dataset], [1.0], dataclasses.replace(CONFIG, workers=1), 42, OPTIM)
    with pytest.raises(ChildProcessError, match=r"cannot pickle.*data\.workers"):
        next(batches)


def test_a_worker_that_delivers_nothing_is_an_error(monkeypatch):
    monkeypatch.setattr(loader_processes, "POLL_S", 0.05)
    monkeypatch.setattr(loader_processes, "MAX_WAIT_S", 0.2)
    dataset = dataclasses.replace(make_dataset(), read=lambda pair: threading.Event().wait())
    batches = training_batches([dataset], [1.0], dataclasses.replace(CONFIG, workers=1), 42, OPTIM)
    with pytest.raises(ChildProcessError, match=r"no batch.*data\.root"):
        next(batches)


def test_a_socket_that_a_dead_worker_leaves_is_its_death() -> None:
    def failing(error: Exception) -> Iterator[Any]:
        raise error
        yield

    for lost in (ConnectionResetError(errno.ECONNRESET, "Connection reset by peer"), EOFError()):
        with pytest.raises(ChildProcessError, match="killed"):
            next(load_items(failing(lost)))
    with pytest.raises(RuntimeError, match="shapes"):
        next(load_items(failing(RuntimeError("shapes do not fit"))))


def test_a_data_set_that_is_damaged_throughout_stops_the_run() -> None:
    config = dataclasses.replace(CONFIG, damaged="skip")
    with pytest.raises(DamagedFile, match="truncated"):
        training_sample(0, 42, [make_dataset(damaged=tuple(range(7)))], [1.0], config)


def test_an_error_that_is_no_damaged_file_is_never_skipped() -> None:
    def wrong(pair: Pair) -> FlowSample:
        raise KeyError(pair.id)

    config = dataclasses.replace(CONFIG, damaged="skip")
    with pytest.raises(KeyError):
        training_sample(0, 42, [dataclasses.replace(make_dataset(), read=wrong)], [1.0], config)


# ---- collate -----------------------------------------------------------------------------------------------


def test_collate_stacks_every_field() -> None:
    samples = [make_sample(np.random.default_rng(n)) for n in range(2)]
    batch = collate(samples)
    assert batch.image1.shape == (2, 3, 37, 53)
    assert batch.image1.is_contiguous()
    assert batch.image1[1, 2, 5, 9] == samples[1].image1[5, 9, 2]
    assert batch.flow[1, 0, 5, 9] == samples[1].flow[5, 9, 0]
    assert batch.instances2 is not None
    assert batch.instances2.dtype == torch.int64
    assert samples[0].instances2 is not None
    assert batch.instances2[0, 5, 9] == samples[0].instances2[5, 9]
    assert batch.valid.dtype == torch.bool
    missing = [field.name for field in dataclasses.fields(batch) if getattr(batch, field.name) is None]
    assert missing == ["occluded_by_flow", "class_ids1", "class_ids2"]


def test_collate_gives_none_for_what_any_sample_lacks() -> None:
    samples = [make_sample(np.random.default_rng(n)) for n in range(2)]
    batch = collate([samples[0], dataclasses.replace(samples[1], labels2=None)])
    assert batch.labels2 is None
    assert batch.labels1 is not None


class Crossings(TorchDispatchMode):
    """Records the types of the tensors that are copied from the CPU to another device."""

    def __init__(self) -> None:
        super().__init__()
        self.dtypes: list[torch.dtype] = []

    def __torch_dispatch__(self, operation: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        found = operation(*args, **(kwargs or {}))
        if operation is torch.ops.aten._to_copy.default and args[0].device != found.device:
            self.dtypes.append(args[0].dtype)
        return found


def test_batches_are_sent_to_the_device_in_compact_types() -> None:
    """Sending float images and int64 labels would take two and a half times as many bytes."""
    with Crossings() as crossings:
        there = torch.device("meta")
        batches = training_batches([make_dataset()], [1.0], CONFIG, 42, OPTIM, device=there)
        batch = next(batches).batch
    assert crossings.dtypes == [torch.uint8]
    here = next(training_batches([make_dataset()], [1.0], CONFIG, 42, OPTIM)).batch
    for field in dataclasses.fields(here):
        one, other = getattr(here, field.name), getattr(batch, field.name)
        if isinstance(one, torch.Tensor):
            assert (one.shape, one.dtype, there) == (other.shape, other.dtype, other.device), field.name
            assert other.is_contiguous()


def test_pinned_memory_holds_the_same_small_batch(monkeypatch: pytest.MonkeyPatch) -> None:
    """DataLoader's pinning thread runs only with a GPU, so other tests do not reach it."""
    pinned: list[int] = []

    def pin(tensor: torch.Tensor) -> torch.Tensor:
        pinned.append(tensor.nbytes)
        return tensor.clone()

    monkeypatch.setattr(torch.Tensor, "pin_memory", pin)
    config = dataclasses.replace(CONFIG, damaged="skip")
    datasets = [make_dataset(damaged=(2, 5))]
    sample = partial(training_sample, seed=42, datasets=datasets, weights=[1.0], config=config)
    steps = _Steps(sample, batch=4, part=range(4), optional=OPTIONAL_FIELDS)
    expected = training_batches(datasets, [1.0], config, 42, OPTIM)
    for sent in _batches_on_device([pin_memory(steps[step]) for step in range(5)], torch.device("cpu"), ()):
        assert_same(sent, next(expected))
    # Each pixel has two images, two flows, labels, instances, four masks and two validity masks.
    bytes_a_pixel = 2 * 3 + 2 * 8 + 2 + 2 * 4 + 6
    assert pinned == [4 * 64 * 72 * bytes_a_pixel] * 5


# ---- sampling and caching ----------------------------------------------------------------------------------


def test_the_validation_draw_is_the_same_everywhere() -> None:
    dataset = make_dataset(length=50)
    drawn = validation_draw(dataset, 5, 0)
    assert drawn == (15, 17, 35, 43, 46)
    mixed = dataclasses.replace(dataset, pairs=tuple(reversed(dataset.pairs)))
    assert [mixed.pairs[i].id for i in validation_draw(mixed, 5, 0)] == [dataset.pairs[i].id for i in drawn]
    assert validation_draw(dataset, 5, 1) != drawn


def test_the_validation_draw_of_fewer_pairs_is_all_of_them() -> None:
    assert validation_draw(make_dataset(), 200, 0) == tuple(range(7))
    with pytest.raises(ValueError, match="got 0"):
        validation_draw(make_dataset(), 0, 0)


def test_a_missing_pair_changes_one_place_of_the_draw() -> None:
    dataset = make_dataset(length=50)
    drawn = {dataset.pairs[i].id for i in validation_draw(dataset, 20, 0)}
    lost = sorted(drawn)[3]
    fewer = dataclasses.replace(dataset, pairs=tuple(pair for pair in dataset.pairs if pair.id != lost))
    assert len(drawn - {fewer.pairs[i].id for i in validation_draw(fewer, 20, 0)}) == 1


def test_limit_pairs_keeps_the_drawn_ones() -> None:
    dataset = make_dataset(length=50)
    limited = limit_pairs(dataset, 5, 0)
    assert [pair.id for pair in limited.pairs] == [
        dataset.pairs[i].id for i in validation_draw(dataset, 5, 0)
    ]
    assert limited.name == "one"


def test_samples_are_kept_up_to_the_limit() -> None:
    reads: list[str] = []

    def counted(pair: Pair) -> FlowSample:
        reads.append(pair.id)
        return read(pair)

    dataset = dataclasses.replace(make_dataset(), read=counted)
    one_mb = (
        sum(
            value.nbytes
            for field in dataclasses.fields(FlowSample)
            if isinstance(value := getattr(dataset[0], field.name), np.ndarray)
        )
        / 1e6
    )
    reads.clear()
    kept = keep_in_memory(dataset, 2.5 * one_mb)
    for _ in range(2):
        assert [kept[index].id for index in (0, 1, 2)] == ["one/000", "one/001", "one/002"]
    assert reads == ["one/000", "one/001", "one/002", "one/002"]
