"""The end of a training whose run has failed."""

from pathlib import Path

from semraft.distributed import TrainingFailed
from semraft.runs.evidence import describe_failure
from semraft.runs.find import is_run
from semraft.runs.study_layout import study_of


def require_success(run: Path) -> None:
    """Raise TrainingFailed if a finished run has failed. A study reports the outcomes of its runs itself."""
    if is_run(run) and not study_of(run) and (failure := describe_failure(run)):
        raise TrainingFailed(failure)
