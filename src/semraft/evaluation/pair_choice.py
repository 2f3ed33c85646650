"""The pairs that `evaluate` scores, which follow the runs of the scored weights."""

from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from difflib import get_close_matches
from typing import Any

from semraft.config import DataConfig
from semraft.config.per_dataset import by_name
from semraft.data.held_out import part_of_split
from semraft.data.sample_cache import WORLD_MEMORY_MB, keep_in_memory
from semraft.data.subsets import validation_draw
from semraft.models.tensor_files import read_tensors
from semraft.models.training_history import UNREADABLE, history_of
from semraft.runs.find import own_weights_file
from semraft.runs.schema import Stage
from semraft.sample import OPTIONAL_FIELDS, FlowDataset
from semraft.system.notices import option, warn


def held_out_rule(split: str, dataset_name: str) -> str:
    """Return a dataset's fraction or file in a value of `data.split`, which may be NAME=VALUE,..."""
    rule = by_name(split, [dataset_name], "held_out").get(dataset_name, "")
    if split and not rule:
        raise ValueError(f"{option('held_out', split)} has no entry for {dataset_name}: add one, or omit it")
    return rule


def select_pairs(
    dataset: FlowDataset, checkpoints: Sequence[str], held_out: str, pairs: int | None, is_reused: bool
) -> tuple[FlowDataset, Sequence[int]]:
    """Return the part of a dataset that is scored, and the indices of the scored pairs in it."""
    if held_out:
        draw_seed, *others = draw_seeds_of(checkpoints)
        if others:
            raise ValueError(
                f"{option('held_out')}: these runs held out different pairs ({option('data.draw_seed')} "
                f"{' and '.join(map(str, [draw_seed, *others]))}): evaluate them separately"
            )
        _warn_of_unknown_draw(checkpoints, draw_seed)
        dataset = part_of_split(dataset, held_out, draw_seed, "val")
    if dataset.name == "world" and is_reused:
        dataset = keep_in_memory(dataset, WORLD_MEMORY_MB)
    if pairs is None:
        return dataset, range(len(dataset))
    return dataset, validation_draw(dataset, pairs, draw_seeds_of(checkpoints)[0])


def find_pairs(dataset: FlowDataset, ids: Sequence[str]) -> list[int]:
    """Return the indices of the pairs with some ids, or raise a ValueError if there is no such pair."""
    indices = {pair.id: index for index, pair in enumerate(dataset.pairs)}
    if unknown := [pair_id for pair_id in ids if pair_id not in indices]:
        similar = get_close_matches(unknown[0], indices, cutoff=0)
        raise ValueError(
            f"{option('ids')}: {dataset.name} {dataset.split} has no pair {unknown[0]}: choose ids such as "
            f"{', '.join(similar)}, all of which {option('per_sample')} lists"
        )
    return [indices[pair_id] for pair_id in dict.fromkeys(ids)]


def holds_out_of_both_splits(checkpoints: Sequence[str]) -> bool:
    """Return whether the checkpoints' runs joined a dataset's splits before they held out pairs."""
    return _settings(checkpoints, "train_split") == ["all"]


def required_roles_of(checkpoints: Sequence[str]) -> Collection[str]:
    """Return the roles that the checkpoints' runs required of a pair before they split their data."""
    recorded = [stage["required"] for stage in _last_runs(checkpoints) if "required" in stage]
    roles = {role for required in recorded for role in (*required["train"], *required["validation"])}
    return roles if recorded else OPTIONAL_FIELDS


def _warn_of_unknown_draw(checkpoints: Sequence[str], draw_seed: int) -> None:
    """Name the checkpoints of earlier releases that were copied out of their runs."""
    for checkpoint in checkpoints:
        with suppress(*UNREADABLE):  # Loading the weights reports it.
            if not history_of(checkpoint) and (file := own_weights_file(checkpoint)):
                content = read_tensors(file)
                if isinstance(content, dict) and {"semraft", "step"} <= content.keys():
                    warn(
                        f"{checkpoint} does not record its training data, so {option('held_out')} assumes "
                        f"{option('data.draw_seed', draw_seed)}: pass the folder of its run instead"
                    )


def draw_seeds_of(checkpoints: Sequence[str]) -> list[int]:
    """Return the sorted `data.draw_seed` values of the checkpoints' runs, or else the default."""
    return _settings(checkpoints, "draw_seed")


def _settings(checkpoints: Iterable[str], name: str) -> list[Any]:
    """Return the sorted values of a field of `DataConfig` in the checkpoints' runs, or else its default."""
    default = getattr(DataConfig(), name)
    return sorted({stage["data"].get(name, default) for stage in _last_runs(checkpoints)}) or [default]


def _last_runs(checkpoints: Iterable[str]) -> list[Stage]:
    return [stage for checkpoint in checkpoints for stage in history_of(checkpoint)[:1] if "data" in stage]
