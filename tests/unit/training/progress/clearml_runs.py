"""The runs of test_clearml_tracker.py. They need a separate process, because the SDK has global state.

python -m tests.unit.training.progress.clearml_runs SCENARIO FOLDER
"""

import json
import os
import shlex
import signal
import sys
import time
from pathlib import Path
from unittest.mock import patch

from semraft.cli import main
from semraft.studies.built_in.catalog import STUDIES
from semraft.studies.folder import store_study
from semraft.training.session import Session

STEPS, STOP_STEP, DIVERGES = 6, 2, "diverges"
IN_A_STUDY = "second-try/runs/base-seed0"
TRAIN = (
    f"train world-base --tracker clearml --optim.steps {STEPS} --optim.batch 1 --data.world.size 64 72 "
    "--data.world.scenes 4 --data.crop 64 64 --data.validation-pairs 1 --validation-updates 2 "
    "--num-updates 2 --saved-pairs 1 --log-every 1 --validate-every 2 --data.workers 0 --device cpu "
    "--precision float32 --output"
).split()


def train_until(interrupt, *arguments):
    """Train, call `interrupt` after STOP_STEP, and wait there until the run has received the stop request."""
    end_if_agreed = Session.end_if_agreed

    def interrupt_once(session, *rest):
        end_if_agreed(session, *rest)
        if session.state.step == STOP_STEP:
            interrupt()
            while not session.is_asked():
                time.sleep(0.05)

    with patch.object(Session, "end_if_agreed", interrupt_once):
        return main.run([*TRAIN, *arguments])


def terminate_all():
    os.killpg(0, signal.SIGTERM)


def abort():
    """Send the request of the Abort button."""
    from clearml import Task

    Task.current_task().stopped()


def online():
    main.run(shlex.split("data synthesize kitti --layout kitti --train 1 --val 1 --size 64 96"))
    options = ["--data.validation", "world", "kitti", "--data.root", "kitti=kitti"]
    with patch.dict(os.environ, CLEARML_API_SECRET_KEY="wrong"):
        codes = {"rejected": main.run([*TRAIN, "rejected"])}
    codes |= {
        "stopped": train_until(terminate_all, "a", *options, "--clearml-project", "my project"),
        "resumed": main.run(["train", "--resume", "a"]),
        "diverged": main.run([*TRAIN, DIVERGES, "--optim.learning-rate", "1e30", "--validate-every", "99"]),
        "aborted": train_until(abort, "aborted", "--validate-every", "99"),
    }
    del os.environ["http_proxy"]
    store_study(Path("second-try"), STUDIES["smoke"])
    return codes | {"unreachable": main.run([*TRAIN, IN_A_STUDY, "--optim.steps", "1"])}


def offline():
    results = {}

    def count_and_terminate():
        results["open sessions"] = len(list(Path("a/clearml").rglob("task.json")))
        terminate_all()

    results["stopped"] = train_until(count_and_terminate, "a")
    return results


def scalars():
    """Log as the original study did, and return what the SDK reads back."""
    from clearml import Task
    from torch.utils.tensorboard import SummaryWriter

    task = Task.init("flow", "v1-seed3", auto_resource_monitoring=False)
    with SummaryWriter("logs") as writer:
        for step in (5000, 10000):
            for tag, value in {"1px": 0.5, "kitti-epe": 3, "test/kitti-epe": 7, "loss/semantic": 2}.items():
                writer.add_scalar(tag, value, step)
            writer.add_scalars("epe", {"train": 1, "val": 4}, step)
    task.flush(wait_for_uploads=True)
    return task.get_all_reported_scalars()


def upload():
    from clearml import Task

    return {"task": Task.import_offline_session(os.environ["SESSION"])}


if __name__ == "__main__":
    scenario, folder = sys.argv[1:]
    os.chdir(folder)
    Path("codes.json").write_text(json.dumps(globals()[scenario]()))
