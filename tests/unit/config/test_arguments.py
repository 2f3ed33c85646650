"""What mypy cannot check in a call through `arguments_for`: no argument is lost or has another type."""

import inspect
from pathlib import Path
from typing import get_type_hints

import numpy as np
import pytest

import semraft
from semraft.cli import network_commands, predict_command
from semraft.config.arguments import arguments_for
from semraft.evaluation.evaluate_command import score
from semraft.sequence.jobs.job_options import JobOptions
from semraft.sequence.options import StreamOptions, collect_options

CONVERTED = "mask intrinsics camera objects out formats overlay"
"""The arguments that `collect_options` converts."""
CALLS = {
    "Stream": (semraft.Stream.__init__, StreamOptions, "self model", CONVERTED),
    "predict_files": (
        semraft.predict_files,
        JobOptions,
        "model inputs label_table label_model mask_model against",
        f"{CONVERTED} object_options",
    ),
    "semraft predict": (
        predict_command.predict,
        JobOptions,
        "inputs weights arch frames every reading label_table model mask_model kernels against",
        f"{CONVERTED} jobs start precision device",
    ),
    "adapt": (
        semraft.adapt,
        JobOptions,
        "drives weights steps pairs seed max_minutes",
        f"{CONVERTED} object_options device",
    ),
    "calibrate": (semraft.calibrate, JobOptions, "inputs known_speed device", CONVERTED),
    "evaluate": (
        semraft.evaluate,
        score,
        "model dataset size photographs plugins kernels json per_sample",
        "root flow objects device",
    ),
    "semraft evaluate": (
        network_commands.evaluate,
        score,
        "dataset size photographs model reading kernels json per_sample",
        "checkpoints root precision",
    ),
}
"""Each caller, its callee, the arguments that the caller uses itself, and those that are converted or have a
narrower type."""


@pytest.mark.parametrize("name", CALLS)
def test_every_other_argument_reaches_a_parameter_of_its_type(name):
    caller, callee, own, of_another_type = CALLS[name]
    passed = inspect.signature(caller).parameters.keys() - own.split()
    given, taken = get_type_hints(caller), get_type_hints(callee)
    assert passed - taken.keys() == set()
    assert [one for one in passed.difference(of_another_type.split()) if given[one] != taken[one]] == []


def test_only_the_parameters_are_taken_and_changes_win():
    def callee(kept, changed, absent=0):
        pass

    scope = {"kept": 1, "changed": 2, "other": 3}
    assert arguments_for(callee, scope, changed=4) == {"kept": 1, "changed": 4}


def test_the_forms_that_users_pass_are_converted():
    scope = {"out": "flow", "objects": Path("cars.txt"), "formats": ["flo"], "overlay": None}
    options = collect_options(JobOptions, scope, intrinsics=(50, 60, 3, 4), mask=255 * np.eye(4))
    assert (options.out, options.objects, options.formats) == (Path("flow"), "cars.txt", ("flo",))
    assert options.intrinsics.tolist() == [[50, 0, 3], [0, 60, 4], [0, 0, 1]]
    assert options.mask.dtype == bool
