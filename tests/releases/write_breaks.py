"""Write a study with a diverged run, a begun demo, jobs with their measured noise, and a scene with a lens.

`history.run_at_commit` runs this script with release 0.17.0 or a later one.
"""

import pickle
from importlib import import_module
from itertools import count
from pathlib import Path
from unittest.mock import Mock, patch

import torch
from torch.optim.optimizer import register_optimizer_step_post_hook

import semraft
from semraft.studies import runner
from semraft.studies.study import load_study

if __package__:
    from tests.releases import write_files, write_lenses
else:
    import write_files
    import write_lenses

run = write_files.run
JOB = f"{write_files.JOB} --frames 0 3"
DIVERGED_RUN = "v1-seed0"
LAST_HEALTHY_STEP = 8
STUDY = f"""\
{write_files.STUDY_FILE.format(recipes="semraft.config.recipes")}
from semraft.config import changed

# All runs but one keep the error of their initial weights.
settings = dict(
    data=dict(validation_pairs=8, world=dict(scenes=8)),
    model=dict(weights="tiny.pt"),
    optim=dict(steps=16, learning_rate=1e-7),
    validate_every=4,
    validate_start=True,
)
variants = {{name: changed(config, **settings) for name, config in study.variants.items()}}
study = replace(study, variants=variants, seeds=(0, 1, 2))
"""


def train_and_diverge(command: str) -> None:
    """Train a run whose flow moves further away from the ground truth in each of its last steps."""
    steps = count(1)

    def shift_flow(optimizer, *_: object) -> None:
        if next(steps) > LAST_HEALTHY_STEP:
            for group in optimizer.param_groups:
                for parameter in group["params"]:
                    if parameter.shape == (2,):
                        parameter.data += 1

    with register_optimizer_step_post_hook(shift_flow):
        run(command)


def write_study() -> None:
    """Write a finished study in which one run diverges."""
    torch.manual_seed(0)
    torch.save(semraft.raft_tiny().state_dict(), "tiny.pt")
    Path("mine.py").write_text(STUDY, "utf-8")
    for job in runner.prepare(load_study(Path("mine.py")), Path("study")):
        train = train_and_diverge if job.run.name == DIVERGED_RUN else run
        train(f"train --from {job.config} --output {job.run}")
        job.log.touch()  # As the runner would.
    run("study run mine.py --out study")


def begin_demo() -> Mock:
    """Run the demo on three pairs and without its drive, and stop it at the returned call of `run_jobs`."""
    without_drive = {"read_drive_scores": Mock(), "describe_drive": Mock(return_value="")}
    with (
        patch.multiple("semraft.cli.demo_command", PAIRS={"train": 2, "val": 1}, **without_drive),
        patch.object(runner, "run_jobs", side_effect=KeyboardInterrupt) as run_jobs,
    ):
        run("demo", exit_code=1)
    return run_jobs


def write_jobs() -> None:
    """Write a finished and a stopped job on a range of frames with boxes."""
    run(f"predict drive --out job-finished {JOB}")
    with write_files.stopped_after(2):
        run(f"predict drive --out job-stopped {JOB}", exit_code=1)


def write_scene() -> None:
    """Pickle a scene that was seen through a lens with a distortion."""
    write_lenses.write_camera()
    camera = import_module("semraft.inference.optics.camera_file").read_camera(Path("camera.yaml"))
    images = [semraft.read_image(f"drive/{number:06}.png") for number in (0, 1)]
    Path("scene.pickle").write_bytes(pickle.dumps(semraft.estimate_scene(*images, None, camera=camera)))


def write_breaks() -> None:
    """Write all files for `test_old_breaks.py`."""
    write_study()
    begin_demo()
    write_files.write_drive()
    write_jobs()
    write_scene()


if __name__ == "__main__":
    write_files.main(write_breaks)
