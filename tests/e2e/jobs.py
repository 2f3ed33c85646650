"""Run the jobs of a study in the test's process, because a new process takes six seconds to start."""

from concurrent.futures import Future
from contextlib import nullcontext

from semraft.cli import main
from semraft.studies import runner
from semraft.studies.job import training_command


def run_jobs_in_this_process(patch):
    def submit(job):
        future = Future()
        future.set_result(main.run(training_command(job)[3:]))
        return future

    patch.setattr(runner, "engine", lambda *_, **__: lambda: nullcontext(submit))
