"""Programs and command lines written for the published commits keep working."""

import importlib.resources
import pickle
import subprocess
import sys
from dataclasses import replace
from importlib import import_module
from inspect import ismodule

import numpy as np
import pytest

from semraft.cli.options import run_config
from semraft.compat.modules import current_path
from semraft.compat.table import MOVED_MODULES, OLD_NAMES
from semraft.config.recipes import RECIPES
from semraft.studies.experiments.faults.altered_recipes import ALTERED_RECIPES
from tests.e2e.commands import semraft
from tests.helpers import collate, make_sample
from tests.patience import PATIENCE_S


def python(*arguments):
    done = subprocess.run([sys.executable, *arguments], capture_output=True, text=True, timeout=PATIENCE_S)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.parametrize(
    "launch",
    [
        ["-m", "semraft.cli"],
        ["-m", "semraft.cli.main"],
        ["-c", "import sys; from semraft.cli import main; sys.exit(main())"],
        ["-c", "from importlib.metadata import EntryPoint as E; E('', 'semraft.cli:main', '').load()()"],
        ["-c", "import sys, semraft.cli as cli; cli.run(sys.argv[1:])"],
    ],
    ids=["package", "module", "console script", "entry point", "run"],
)
def test_every_way_to_start_the_command(launch):
    assert python(*launch, "--version") == semraft("--version").stdout


@pytest.mark.slow
def test_torchrun_starts_the_package_cli():
    torchrun = ["-m", "torch.distributed.run", "--standalone", "--nproc-per-node", "2"]
    assert python(*torchrun, "-m", "semraft.cli", "--version").count("semraft") == 2


@pytest.mark.parametrize("command", ["evaluate", "predict", "submit", "convert", "data check", "data pack"])
def test_plugins_are_in_the_help(command):
    assert "--plugin" in semraft(*command.split(), "--help").stdout


def test_the_first_recipes_module_has_all_recipes():
    from semraft.recipes import RECIPES as OLD

    assert OLD == RECIPES | ALTERED_RECIPES


@pytest.mark.parametrize("old", MOVED_MODULES)
def test_an_old_path_is_the_current_module(old):
    module = import_module(old)
    assert module is import_module(MOVED_MODULES[old])
    assert module.__spec__.name == current_path(old)


@pytest.mark.parametrize("path", OLD_NAMES)
def test_old_names_are_attributes_and_are_imported_by_a_star(path):
    module, imported = import_module(path), {}
    exec(f"from {path} import *", imported)
    for name in OLD_NAMES[path]:
        assert ismodule(value := getattr(module, name)) or imported[name] is value
    assert not hasattr(module, "never_there")


@pytest.mark.extended
def test_the_method_and_the_keyword_of_the_first_release():
    import torch

    from semraft.config.recipes import RECIPES
    from semraft.distributed import StopReason
    from semraft.training.state import initial_state
    from semraft.training.step import training_step

    config = replace(RECIPES["world-base"].config, precision="float32", num_updates=1)
    state = initial_state(config, torch.device("cpu"))
    batch = collate([make_sample(np.random.default_rng(0), 64, 72)])
    reason = StopReason.NOT_FINITE
    assert training_step(state, batch, config, own_ending=lambda: reason).ending is reason
    assert training_step(state, batch, config, local_stop_reason=lambda: reason).ending is reason
    assert state.model.head_parameters() == state.model.optional_parameters()


def test_a_moved_submodule_is_an_attribute_of_its_old_package():
    code = "import semraft.data; print(semraft.data.taxonomy.__name__)"
    assert python("-c", code) == "semraft.data.labels.taxonomy\n"


def test_a_module_is_found_that_left_its_package_between_two_moves(monkeypatch):
    for old, new in {"first": "second", "second.part": "elsewhere", "second": "group.second"}.items():
        monkeypatch.setitem(MOVED_MODULES, f"semraft.{old}", f"semraft.{new}")
    assert current_path("semraft.first.part") == "semraft.elsewhere"
    assert current_path("semraft.first.inner.module") == "semraft.group.second.inner.module"


def test_resources_of_a_moved_package():
    assert importlib.resources.files("semraft.faults").joinpath("fault_config.py").is_file()


def test_a_pickle_that_names_an_old_path():
    from semraft.distributed import StopReason

    assert pickle.loads(b"csemraft.agreement\nEnding\n.") is StopReason


def test_old_paths_in_a_spawned_worker(tmp_path):
    """The worker is a new interpreter, which imports the script and unpickles the argument again."""
    script = tmp_path / "program.py"
    script.write_text(
        "import multiprocessing\n"
        "import semraft.faults.fault_config\n"
        "def text(fault): return fault.text\n"
        "if __name__ == '__main__':\n"
        "    fault = semraft.faults.fault_config.FaultConfig(kind='flow-scale', step=3)\n"
        "    with multiprocessing.get_context('spawn').Pool(1) as pool:\n"
        "        print(pool.apply(text, [fault]))\n"
    )
    assert python(str(script)) == "flow-scale@3\n"


def test_the_types_of_inference_are_importable_from_it():
    from semraft import inference, sample

    assert (inference.Estimate, inference.Prediction) == (sample.Estimate, sample.Prediction)


@pytest.mark.parametrize(
    ("recipe", "options", "altered"),
    [
        ("world-base", "--fault.kind learning-rate --fault.step 7", "learning-rate@7"),
        ("world-base", "--fault.kind=flow-scale", "flow-scale@1"),
        ("fault-optimizer-restart", "--fault.step 11", "optimizer-restart@11"),
        ("fault-optimizer-restart", "--fault.kind none", ""),
        ("world-base", "--data.augment.invalid_targets as-65504 --data.draws fixed", "fixed-draws as-65504"),
        ("world-base", "--data.augment.labels grey-blended", "grey-labels"),
        ("world-base", "--loss.normalize valid-broadcast", "broadcast-flow-mask"),
        ("world-base", "--loss.terms semantic-v1:1,masked-by=broadcast,mean=mask", "v1-broadcast-mask"),
        ("world-as-it-was", "--data.draws by-seed", "as-zero v1-mean-all v1-broadcast-mask"),
    ],
)
def test_retired_options_become_alterations(recipe, options, altered):
    config = run_config(
        (RECIPES | ALTERED_RECIPES)[recipe].config, [*options.split(), "--seed", "5"], "train"
    )
    assert config.altered == tuple(altered.split())
    assert config.seed == 5
    assert not any(term.options for term in config.loss.terms)


@pytest.mark.parametrize("options", ["--fault.kind x", "--fault.step 0", "--fault.step", "--data.draws x"])
def test_a_wrong_value_of_a_retired_option(options):
    done = semraft("train", "world-base", *options.split(), check=False)
    assert done.returncode == 2
    assert options.split()[0] in done.stderr


def test_retired_options_are_not_in_the_help():
    text = semraft("train", "world-base", "--help-all").stdout
    assert [
        word for word in ("--fault.", "--data.draws", "invalid-targets", "valid-broadcast") if word in text
    ] == []
