"""The long tests that take turns in CI. The commit chooses the turn, so a failure can be repeated."""

import subprocess
from functools import cache
from pathlib import Path

TURNS = {
    "processes": (
        "e2e/test_endings.py",
        "unit/data/test_loader.py",
        "unit/data/test_spawned_workers.py",
        "unit/studies/test_gpus.py",
        "unit/studies/test_runner.py",
        "unit/video/sequence/test_parallel.py",
    ),
    "devices": (
        "e2e/test_another_device.py",
        "e2e/test_gpu_check.py",
        "e2e/test_portability.py",
        "e2e/test_start_up.py",
        "unit/export",
        "unit/ops",
    ),
    "networks": (
        "e2e/test_heads.py",
        "e2e/test_networks.py",
        "parity/test_sea_raft.py",
        "unit/models",
        "unit/plugins",
    ),
    "training": ("unit/training",),
    "other data and faults": (
        "e2e/test_faults.py",
        "e2e/test_own_classes.py",
        "e2e/test_training_scores.py",
        "e2e/test_upsampling_causes.py",
        "unit/data/test_shapes.py",
        "unit/data/test_wrong_readings.py",
        "unit/inference/objects/labeling",
        "unit/studies/experiments",
        "unit/video/adaptation",
    ),
    "pages and users' edits": (
        "e2e/test_disturbed_study.py",
        "e2e/test_documented_commands.py",
        "e2e/test_notebook.py",
        "e2e/test_own_data.py",
        "e2e/test_study_changes.py",
        "e2e/test_user_code.py",
        "property/test_kept_runs.py",
        "unit/results/analysis/test_browser.py",
    ),
}
"""Only the `extended` tests of these paths wait for their turn. Keep the turns similar in length."""


@cache
def count_commits() -> int:
    """Return the number of commits up to the present one, or 0 without a git history."""
    command = ["git", "-C", str(Path(__file__).parent), "rev-list", "--count", "HEAD"]
    try:
        return int(subprocess.check_output(command, stderr=subprocess.DEVNULL))
    except (OSError, subprocess.CalledProcessError):
        return 0


def choose_by_commit(names: tuple[str, ...]) -> str:
    """Return one of the names, so that consecutive commits go through all of them."""
    return names[count_commits() % len(names)]


def waiting_paths() -> tuple[str, ...]:
    """Return the paths whose turn comes with another commit."""
    chosen = choose_by_commit(tuple(TURNS))
    return tuple(path for name, paths in TURNS.items() if name != chosen for path in paths)
