"""Commands that check or evaluate the data of a run, built from its configuration."""

from collections.abc import Sequence
from pathlib import Path
from typing import Literal

from semraft.config import DataConfig
from semraft.config.per_dataset import parse_roots
from semraft.plugins.records import plugin_options_of
from semraft.system.quoting import shell_command


def check_command(data: DataConfig, plugins: Sequence[str] = ()) -> str:
    """Return the command that runs `semraft data check` on every training dataset."""
    return " && ".join(
        shell_command("semraft", "data", "check", *([root] if root else []), "--dataset", name, *plugins)
        for name, root in parse_roots(data.root, data.training_sets).items()
    )


def evaluate_command(data: DataConfig, name: str, split: Literal["train", "val"], *weights: Path) -> str:
    """Return the command that evaluates checkpoints or runs on one of the datasets of a run."""
    options: list[str | int | Path] = ["--dataset", name]
    synthetic_sizes = {"world": data.world.size, "shapes": data.shapes.size}
    if name not in synthetic_sizes and (root := parse_roots(data.root, [*data.training_sets, name])[name]):
        options += ["--root", root]
    held_out = data.split_of(name)
    options += ["--held-out", held_out] if split == "val" and held_out else ["--split", split]
    if table := data.table_of(name):
        options += ["--label-table", table]
    options += ["--pairs", data.validation_pairs]
    if name in synthetic_sizes:
        options += ["--size", *synthetic_sizes[name]]
    if name == "world" and data.world.photographs:
        options.append("--photographs")
    # The first weights are a run's folder, or a file in its folder of checkpoints.
    run = weights[0].parent.parent if weights[0].suffix == ".pt" else weights[0]
    return shell_command("semraft", "evaluate", *weights, *options, *plugin_options_of(run))
