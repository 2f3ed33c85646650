"""The folders that a request to train names: the run to repeat or resume, and the run to write."""

from dataclasses import replace
from pathlib import Path

from semraft.config import RunConfig, load_config
from semraft.runs.directory import CONFIG
from semraft.runs.find import is_run
from semraft.storage.paths import user_path
from semraft.system.quoting import shell_command

WEIGHTS_SUFFIXES = (".pt", ".pth", ".ckpt", ".safetensors")


def output_of(config: RunConfig) -> Path:
    """Return the folder that a configuration is trained in."""
    return user_path(config.output or f"runs/{config.recipe}-seed{config.seed}")


def read_base(source: Path) -> tuple[RunConfig, Path]:
    """Read the configuration to repeat from a run or from a file. Also return the folder that holds it."""
    is_config = source.is_file() and source.suffix not in WEIGHTS_SUFFIXES
    file = source if is_config else require_run(source) / CONFIG
    return replace(load_config(file), output=""), file.parent


def require_run(path: Path) -> Path:
    """Return `path` if it is a run. If it lies inside a run, the error names that run."""
    if (path / CONFIG).exists():
        return path
    if not path.exists():
        raise ValueError(f"{path} is not a run: it does not exist")
    run = next(filter(is_run, [*path.parents[:2], *path.resolve().parents[:2]]), None)
    advice = []
    if run is not None:
        resume = shell_command("semraft", "train", "--resume", run)
        advice.append(f"`{resume}` continues from the run's last checkpoint")
    if path.suffix in WEIGHTS_SUFFIXES:
        settings = ["RECIPE"] if run is None else ["--from", str(run)]
        start = shell_command("semraft", "train", *settings, "--model.weights", path, "--out", "NEW")
        advice.append(f"`{start}` starts a new run from these weights")
    raise ValueError(f"{path} is not a run: {', and '.join(advice) or 'it has no config.json'}")
