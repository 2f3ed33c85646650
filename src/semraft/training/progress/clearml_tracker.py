"""Experiment tracking with ClearML (the `clearml` extra).

If no server is configured or reachable, or `CLEARML_OFFLINE_MODE` is set, the session is stored in
RUN/clearml/, from where `clearml.Task.import_offline_session` can upload it.
"""

import math
import os
import shutil
import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Literal

from semraft.distributed import TrainingFailed, TrainingStopped
from semraft.runs.checkpoints import CHECKPOINTS
from semraft.runs.directory import CONFIG, ENVIRONMENT, METRICS, PAIRS, PER_SAMPLE, VERDICT
from semraft.runs.schema import VerdictFile
from semraft.storage.atomic import write_text
from semraft.storage.records import read_json, read_text
from semraft.system.notices import warn
from semraft.training.progress.clearml_layout import flow_image, hyperparameters, plot_title, study_tags

PROJECT = "semraft"
FOLDER = "clearml"
TASK = "task.txt"
"""The file in RUN/clearml/ that holds the id of the run's task on the server."""
PROBE_S = 3.0
"""Time limit for the first request. `Task.init` would retry an unreachable server for hours."""
ABORT_S = 120.0
"""Grace period for saving a checkpoint after an abort in the web interface, before ClearML kills the run."""
FILES = (CONFIG, ENVIRONMENT, METRICS, PER_SAMPLE, VERDICT)
"""The files of a run that are uploaded as artifacts, if they exist."""
NOT_CONNECTED = (
    *("detect_repository", "tensorboard", "pytorch", "tensorflow", "matplotlib", "hydra", "jsonargparse"),
    *("joblib", "scikit", "xgboost", "lightgbm", "catboost", "fastai", "megengine", "gradio", "tfdefines"),
)
"""Automatic logging that is turned off, because the run reports everything explicitly. Repository detection
can also block `Task.close` for 300 s, and it is what starts the SDK's check for updates."""

Status = Literal["completed", "stopped", "failed"]


class ClearMLSession:
    """The ClearML task of a training run.

    A resumed or extended run continues its task, so each curve stays in one piece. Offline, every start of a
    run creates a separate session.

    Args:
        first_step: The first step that will be trained.
        project: The ClearML project of a new task.
    """

    def __init__(self, run: Path, first_step: int, project: str = PROJECT) -> None:
        from clearml import Task

        self._run = run
        self._status: Status = "completed"
        self._reason = ""
        self._aborted, self._closed = False, threading.Event()
        if not Task.is_offline() and not server_answers():
            warn(f"no ClearML server is reachable: the session is stored in the run's subfolder {FOLDER}")
            Task.set_offline(True)
        self._offline: bool = Task.is_offline()
        (run / FOLDER).mkdir(exist_ok=True)
        self._task = self._open_task(first_step, project)
        for name in (CONFIG, ENVIRONMENT):
            if (run / name).exists():
                text = read_text(run / name)
                self._task.set_configuration_object(Path(name).stem, config_text=text, config_type="json")
        if (run / CONFIG).exists():
            self._task.set_parameters(hyperparameters(read_json(run / CONFIG, dict)))

    def _open_task(self, first_step: int, project: str) -> Any:
        """Create the task, or continue the task that the run used before it was resumed."""
        from clearml import Task
        from clearml.utilities.resource_monitor import ResourceMonitor

        class MonitorWithLock(ResourceMonitor):  # type: ignore[misc]
            def __init__(self, task: Any, **options: Any) -> None:
                # Reading this creates the lock. Otherwise the monitor's thread and `Task.init` may each
                # create their own at once, and then wait for each other forever.
                task._edit_lock  # noqa: B018
                super().__init__(task, **options)

        id_file = self._run / FOLDER / TASK
        continues = first_step > 1 and not self._offline and id_file.exists()
        name = self._run.resolve().name
        Task.set_random_seed(None)  # By default ClearML reseeds the global generators.
        # Report from threads. A forked reporter would keep the run's lock after the run was killed.
        Task._report_subprocess_enabled = False
        with _prepared_for_init(self._run / FOLDER if self._offline else None):
            task = Task.init(
                project_name=project,
                task_name=name if first_step == 1 else f"{name} from step {first_step}",
                auto_connect_frameworks=dict.fromkeys(NOT_CONNECTED, False),
                auto_connect_arg_parser=False,
                auto_resource_monitoring=MonitorWithLock,
                reuse_last_task_id=read_text(id_file) if continues else False,
                continue_last_task=0,  # An offset for the steps. False would reset the task.
            )
        if tags := study_tags(self._run):
            task.add_tags(tags)
        if not self._offline:
            write_text(id_file, task.id)
            task.register_abort_callback(self._stop_training, ABORT_S)
        return task

    def add_to_group(self, group: str, name: str, value: float, step: int) -> None:
        """Report one value of a curve. Non-finite values are skipped, because ClearML would show 0."""
        if math.isfinite(value):
            self._task.get_logger().report_scalar(plot_title(name, group), name, value, iteration=step)

    def add_flow_images(self, step: int) -> None:
        """Report the pairs that the validation at `step` has saved as debug samples."""
        logger = self._task.get_logger()
        for path in sorted((self._run / PAIRS).glob("*/*.npz")):
            image = flow_image(path)
            logger.report_image(path.parent.name, path.stem, step, image=image, max_image_history=-1)

    def record_outcome(self, error: BaseException | None, is_finished: bool) -> None:
        """Choose the status that `close` gives the task.

        Args:
            error: The exception that ends the training session, if any.
            is_finished: Whether the run has reached its last step. A rollback ends a session before it.
        """
        self._reason = str(error or "")
        verdict = self._run / VERDICT
        is_stop = isinstance(error, TrainingStopped | KeyboardInterrupt)
        if isinstance(error, TrainingFailed) or (error and not is_stop):
            self._status = "failed"
        elif error or not is_finished:
            self._status = "stopped"
        elif verdict.exists() and _has_non_finite_loss(read_json(verdict, VerdictFile)):
            self._status, self._reason = "failed", f"the run diverged: see {verdict}"

    def close(self) -> None:
        """Upload the run's files and its best checkpoint, set the task's status and close the task."""
        task = self._task
        try:
            if self._aborted:
                task.mark_started(force=True)  # The server rejects uploads to a stopped task.
            task.flush(wait_for_uploads=True)  # Curves first: a scheduler may not leave time for the rest.
            for name in FILES:
                if (self._run / name).exists():
                    task.upload_artifact(name, artifact_object=str(self._run / name), wait_on_upload=True)
            self._add_output_model()
        except Exception as error:  # The SDK has no common error type, and the run itself is already saved.
            warn(f"the files of {self._run} were not uploaded to ClearML: {error}")
        finally:
            self._set_final_status()
            task.close()
            self._closed.set()
        if self._offline:
            folder = Path(task.get_offline_mode_folder())
            shutil.move(f"{folder}.zip", self._run / FOLDER / f"{folder.name}.zip")
            shutil.rmtree(folder)
            if not any(folder.parent.iterdir()):
                folder.parent.rmdir()

    def _add_output_model(self) -> None:
        """Make best.pt the task's output model. A resumed run updates the model that it already has."""
        from clearml import OutputModel
        from clearml.backend_api import Session

        best = (self._run / CHECKPOINTS / "best.pt").resolve()
        if not best.exists():
            return
        models = self._task.data.to_dict().get("models") or {}
        earlier = {entry["name"]: entry["model"] for entry in models.get("output") or ()}.get(best.stem)
        name = self._run.resolve().name
        model = OutputModel(self._task, name=name, framework="PyTorch", base_model_id=earlier)
        if self._offline:
            model._get_base_model().locked = False  # clearml 2.1 reads this attribute, but lacks it offline.
            # Given a file, the SDK would record the path of a temporary copy, which an import cannot find.
            model.update_weights(register_uri=best.as_uri())
            return
        destination = self._task.output_uri or Session.get_files_server_host()
        model.update_weights(str(best), destination, auto_delete_file=False, async_enable=False)

    def _set_final_status(self) -> None:
        """Make `Task.close` set the status of the run."""
        task = self._task
        if self._offline:
            task._edit(status=self._status, status_message=self._reason)  # `mark_*` only sends requests.
            if self._status != "completed":  # Importing a session always marks it as completed.
                task.add_tags([self._status])
        elif self._status != "completed":
            # `Task.close` always calls `mark_completed`. Setting the status earlier would look like an abort
            # to the SDK, and setting it later would first fire the triggers that wait for a completed task.
            mark = task.mark_failed if self._status == "failed" else task.mark_stopped
            task.mark_completed = partial(mark, status_message=self._reason)

    def _stop_training(self) -> None:
        """Handle an abort from the web interface like SIGTERM. ClearML calls this method in a thread."""
        self._aborted = True
        signal.raise_signal(signal.SIGTERM)
        self._closed.wait()


def check_credentials() -> None:
    """Log in to the ClearML server unless the run will be offline. Raise a ValueError if it is refused."""
    from clearml import Task
    from clearml.backend_api import Session
    from clearml.backend_api.session.session import LoginError

    if not Task.is_offline() and server_answers():
        try:
            Session()
        except LoginError as error:
            raise ValueError(f"cannot log in to ClearML: {error}; run `clearml-init`") from error


def server_answers() -> bool:
    """Return whether a ClearML server is configured and responds within `PROBE_S` seconds.

    The request uses the SDK's HTTP session, so it follows the same proxy and certificate settings.
    """
    from clearml.backend_api import Session
    from clearml.backend_api.session.defs import ENV_ACCESS_KEY, ENV_AUTH_TOKEN
    from clearml.backend_api.utils import get_http_session_with_retry
    from clearml.config import config_obj

    key = ENV_ACCESS_KEY.get(default=config_obj.get("api.credentials.access_key", None))
    if not (key or ENV_AUTH_TOKEN.get()):
        return False
    try:
        with get_http_session_with_retry(total=0) as http:
            response = http.get(f"{Session.get_api_server_host()}/debug.ping", timeout=PROBE_S)
    except OSError:
        return False
    return bool(response.status_code < 500)  # A proxy reports an unreachable server as 502, 503 or 504.


@contextmanager
def _prepared_for_init(cache: Path | None) -> Iterator[None]:
    """Make `Task.init` create an offline session in `cache`, where it remains if the run is killed.

    The handlers of SIGINT and SIGTERM are restored on exit, because `Task.init` installs a handler that
    closes the task at once, before the run has saved and reported.
    """
    handlers = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)}
    name = "CLEARML_CACHE_DIR"
    previous = os.environ.get(name)
    if cache:
        os.environ[name] = str(cache.resolve())
    try:
        yield
    finally:
        os.environ.pop(name, None)
        if previous is not None:
            os.environ[name] = previous
        for number, handler in handlers.items():
            if signal.getsignal(number) != handler:  # Outside the main thread, none can have changed.
                signal.signal(number, handler)


def _has_non_finite_loss(verdict: VerdictFile) -> bool:
    """Return whether a run has failed. One whose errors have only risen must not stop a pipeline."""
    return any(symptom["name"] == "non-finite" for symptom in verdict.get("symptoms") or ())
