"""Turn the files in the working directory into a fixture."""

import json
import shutil
from contextlib import chdir
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.releases import readings
from tests.releases.archives import FIXTURES, pack
from tests.releases.shrinking import shrink_checkpoints
from tests.small_runs import run


def continued_losses(folder, command):
    """Return all losses of a run after a command has continued a copy of it."""
    with TemporaryDirectory() as copy, chdir(shutil.copytree(".", copy, dirs_exist_ok=True)):
        run(command)
        return readings.read_losses(folder)


def record(name, *, runs, weights, datasets, studies, jobs, adaptations, labels, cameras, plugins):
    """Store the working directory as the fixture `name`, together with this release's readings.

    Args:
        name: The name of the fixture.
        runs: Maps each run to the further options of `train --resume` that continue it.
        weights: Further checkpoints and files of weights.
        datasets: The name, the root and the split of each dataset.
        studies: Maps each study to the command that continues it.
        jobs: Maps each finished prediction job to its command.
        adaptations: Maps each folder of `adapt` to its command.
        labels: Maps each folder of `label` to its input.
        cameras: Maps each camera file to the `Camera` that it holds.
        plugins: The plugins that the weights and the datasets need.
    """
    states = {folder: readings.read_states(folder) for folder in studies}
    shrink_checkpoints(Path())
    commands = {folder: f"train --resume {folder} {options}" for folder, options in runs.items()}
    files = [*(f"{folder}/checkpoints/last.pt" for folder in commands), *weights]
    expected = {
        "plugins": plugins,
        "runs": {
            folder: {"command": command, "losses": continued_losses(folder, command)}
            for folder, command in commands.items()
        },
        "weights": {file: readings.read_predictions(file, plugins) for file in files},
        "datasets": {" ".join(place): readings.read_dataset(*place, plugins) for place in datasets},
        "studies": {
            folder: {"command": command, "states": states[folder]} for folder, command in studies.items()
        },
        "jobs": jobs,
        "adaptations": adaptations,
        "labels": labels,
        "cameras": {file: readings.read_camera_values(camera) for file, camera in cameras.items()},
    }
    (FIXTURES / f"{name}.json").write_text(json.dumps(expected) + "\n", "utf-8")
    pack(Path(), name)
