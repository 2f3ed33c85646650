"""Commands that check or evaluate the data of a run, built from its configuration."""

from collections.abc import Sequence
from pathlib import Path
from typing import Literal

from semraft.config import DataConfig
from semraft.config.data import by_name, is_by_name, parse_mixture, parse_roots
from semraft.plugins.records import plugin_options_of
from semraft.storage.quoting import shell_command


def training_sets(data: DataConfig) -> list[str]:
    """Return the names of the training datasets."""
    return [name for name, _ in parse_mixture(data.train)]


def check_command(data: DataConfig, plugins: Sequence[str] = ()) -> str:
    """Return the command that runs `semraft data check` on every training dataset."""
    return " && ".join(
        shell_command("semraft", "data", "check", *([root] if root else []), "--dataset", name, *plugins)
        for name, root in parse_roots(data.root, training_sets(data)).items()
    )


def evaluate_command(data: DataConfig, name: str, split: Literal["train", "val"], *weights: Path) -> str:
    """Return the command that evaluates checkpoints or runs on one of the datasets of a run."""
    trained = training_sets(data)
    options: list[str | int | Path] = ["--dataset", name]
    synthetic_sizes = {"world": data.world.size, "shapes": data.shapes.size}
    if name not in synthetic_sizes and (root := parse_roots(data.root, [*trained, name])[name]):
        options += ["--root", root]
    held_out = by_name(data.split, [*trained, name] if is_by_name(data.split) else trained, "data.split")
    options += ["--held-out", held_out[name]] if split == "val" and name in held_out else ["--split", split]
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
