"""A training run in another process: its options, its descendants and its progress."""

from pathlib import Path

WHOLE = [
    *(
        "train",
        "world-base",
        "--seed",
        "3",
        "--optim.steps",
        "120",
        "--optim.batch",
        "2",
        "--data.workers",
        "1",
    ),
    *("--data.world.size", "64", "72", "--data.world.scenes", "8", "--data.crop", "64", "64"),
    *(
        "--data.validation-pairs",
        "1",
        "--validation-updates",
        "1",
        "--num-updates",
        "1",
        "--saved-pairs",
        "0",
    ),
    *("--log-every", "1", "--validate-every", "500", "--checkpoint-every", "3", "--device", "cpu"),
    *("--precision", "float32"),
]


def family(pid: int) -> list[int]:
    """Return the descendants of a process, children first."""
    children = [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text("utf-8").split()]
    return children + [pid for child in children for pid in family(child)]


def logged(run: Path) -> int:
    """Return the last step in a run's metrics."""
    metrics = run / "metrics.jsonl"
    return metrics.read_text("utf-8").count("\n") if metrics.exists() else 0
