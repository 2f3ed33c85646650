"""Validation on two processes gives the same result as on one."""

import dataclasses
from pathlib import Path
from typing import Literal

import numpy as np
import pytest
import torch
import torch.distributed
import torch.multiprocessing

from semraft.config import DataConfig, ModelConfig, RunConfig
from semraft.distributed import Processes, TrainingStopped, leave_processes
from semraft.evaluation.evaluate import Evaluation
from semraft.evaluation.validate import Validation, share_of, validate
from semraft.models.raft import RAFT
from semraft.models.weights import build_model
from semraft.sample import DamagedFile
from tests.helpers import make_sample
from tests.preloaded import START_METHOD
from tests.unit.evaluation.samples import make_dataset

pytestmark = pytest.mark.extended

SKIP = DataConfig(damaged="skip")
BROKEN: dict[Literal["skip", "refuse"], int] = {"skip": 2, "refuse": 1}
"""The unreadable pair for each value of `--damaged`."""
CONFIG = RunConfig(validation_updates=2, saved_pairs=2, precision="float32", data=SKIP)


def network(rank: int) -> RAFT:
    """Return a network whose batch norm statistics differ between processes, as after a training step."""
    model = build_model(ModelConfig(arch="large"), seed=0)
    for name, buffer in model.named_buffers():
        if name.endswith("running_mean"):
            buffer += rank
    return model


def draws(broken: int) -> Validation:
    """Return two validation sets. The pair `broken` of the first is unreadable."""
    rng = np.random.default_rng(5)
    samples = [make_sample(rng, 64, 72) for _ in range(5)]
    first = [DamagedFile("b.npz", "truncated") if n == broken else sample for n, sample in enumerate(samples)]
    bare = dataclasses.replace(samples[4], labels1=None, occluded1=None)
    return {"a-val": (make_dataset(first), (4, 0, 2, 1)), "b": (make_dataset([bare]), (0,))}


def scored(run: Path, config: RunConfig, broken: int, processes: Processes) -> dict[str, Evaluation]:
    return validate(network(processes.rank), draws(broken), config, run, processes, keep_pairs=True)


def in_a_process(rank: int, folder: Path) -> None:
    """Validate in one rank, first skipping the corrupt pair and then not, and write the results to files."""
    torch.set_num_threads(1)
    torch.distributed.init_process_group("gloo", f"file://{folder}/meeting", rank=rank, world_size=2)
    processes = Processes(rank, 2, torch.distributed.new_group(backend="gloo"))
    for damaged, broken in BROKEN.items():
        config = dataclasses.replace(CONFIG, data=DataConfig(damaged=damaged))
        try:
            said = repr(scored(folder / damaged, config, broken, processes))
        except (DamagedFile, TrainingStopped) as error:
            said = str(error)
        (folder / f"{damaged}-{rank}.txt").write_text(said)
    if torch.distributed.is_initialized():
        leave_processes(processes)


@pytest.fixture(scope="module")
def together(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Validate on two processes, and return the folder of their results."""
    folder = tmp_path_factory.mktemp("together")
    for damaged in BROKEN:
        (folder / damaged).mkdir()
    torch.multiprocessing.start_processes(in_a_process, (folder,), nprocs=2, start_method=START_METHOD)
    return folder


def test_two_processes_score_what_one_scores(together: Path, tmp_path: Path) -> None:
    threads = torch.get_num_threads()
    torch.set_num_threads(1)  # Match the two ranks, because rounding depends on the thread count.
    expected = scored(tmp_path, CONFIG, BROKEN["skip"], Processes())
    torch.set_num_threads(threads)
    assert (len(expected["a-val"].per_sample), len(expected["a-val"].skipped)) == (3, 1)
    assert [(together / f"skip-{rank}.txt").read_text("utf-8") for rank in (0, 1)] == [repr(expected)] * 2
    runs = tmp_path, together / "skip"
    kept = [sorted(path.relative_to(run) for path in run.rglob("*.npz")) for run in runs]
    assert kept[0] == kept[1]
    assert len(kept[0]) == 3


def test_a_damaged_pair_ends_the_validation_of_both(together: Path) -> None:
    other, met = ((together / f"refuse-{rank}.txt").read_text("utf-8") for rank in (0, 1))
    assert met == "b.npz: truncated"
    assert other.startswith("another process failed")


@pytest.mark.parametrize("least", [0, 3])
@pytest.mark.parametrize("length", [0, 1, 5, 12])
@pytest.mark.parametrize("count", [1, 2, 4, 7])
def test_shares_are_all_pairs_in_order(length: int, count: int, least: int) -> None:
    indices = tuple(range(100, 100 + length))
    shares = [share_of(indices, rank, count, least) for rank in range(count)]
    assert sum(shares, ()) == indices
    assert shares[0][:least] == indices[:least]
    if count > 1 and least == 0:
        assert max(map(len, shares)) <= -(-length // count)
