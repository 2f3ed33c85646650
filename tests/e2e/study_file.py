"""A user's study file, and the command that runs it."""

import sys
from pathlib import Path

MINE = """
from dataclasses import replace
from semraft.config import LossConfig, TermConfig
from semraft.config.recipes import RECIPES
from semraft.studies import Study

tiny = RECIPES["world-base"].config
tiny = replace(
    tiny,
    data=replace(
        tiny.data, crop=(64, 64), validation_pairs=3, world=replace(tiny.data.world, size=(64, 80), scenes=12)
    ),
    optim=replace(tiny.optim, steps={steps}, batch=2),
    num_updates=2, validation_updates=2, saved_pairs=1, device="cpu", precision="float32",
    log_every=2, validate_every=10, checkpoint_every=3,
)
v1 = TermConfig(name="semantic-v1", weight=0.5)
matching = TermConfig(name="matching", weight=0.5)
study = Study(
    name="mine",
    about="three losses on a tiny world",
    variants={{
        "base": tiny,
        "v1": replace(tiny, loss=LossConfig(terms=(matching, v1))),
        **({{"plain": replace(tiny, loss=LossConfig())}} if {seeds} > 1 else {{}}),
    }},
    base="base",
    seeds=tuple(range({seeds})),
)
"""


def mine(folder: Path, steps: int, seeds: int) -> Path:
    file = folder / "mine.py"
    file.write_text(MINE.format(steps=steps, seeds=seeds))
    return file


def study_command(file: Path, out: Path, *options: str) -> list[str]:
    return [sys.executable, "-m", "semraft", "study", "run", str(file), "--out", str(out), *options]
