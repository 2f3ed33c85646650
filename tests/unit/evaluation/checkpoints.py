"""Write the checkpoints of a run, and read the steps of a series."""

from dataclasses import replace
from pathlib import Path

from semraft.config import RunConfig, WorldConfig, to_json
from semraft.data import open_dataset
from semraft.evaluation.checkpoint_series import CheckpointFile, group_series
from semraft.sample import FlowDataset


def named(name: str, split: str) -> FlowDataset:
    return replace(open_dataset("world", None, "val", WorldConfig()), name=name, split=split)


def write_run(run: Path, config: RunConfig) -> str:
    (run / "checkpoints").mkdir(parents=True)
    (run / "config.json").write_text(to_json(config))
    (run / "checkpoints" / "last.pt").touch()
    return str(run / "checkpoints" / "last.pt")


def steps_of(stored):
    files = [CheckpointFile(name=name, file=Path(name), arch="large", step=stored[name]) for name in stored]
    return [[checkpoint.step for checkpoint in series] for series in group_series(files)]
