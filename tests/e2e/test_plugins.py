"""Plugins from the command line: training, resuming, studies, broken plugins, and the files in examples/."""

import json
import multiprocessing
import pickle
import re
import shlex
import subprocess
import sys
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

import benchmarks.tools.torchvision_here  # noqa: F401
import cv2
import numpy as np
import pytest
import torch

import semraft
from semraft.data import DATASETS
from semraft.losses.terms import TERMS
from semraft.models.custom import CUSTOM_ARCHITECTURES
from semraft.studies.study import load_study
from tests.e2e.plugin_folder import EXAMPLES, PLUGIN, SHORT, assert_same_weights, call
from tests.e2e.ray_cluster import cluster
from tests.patience import PATIENCE_S
from tests.preloaded import start_python, wait_for_exit
from tests.systems import KILLED

__all__ = ["call", "cluster"]  # pytest finds imported fixtures by name.

pytestmark = pytest.mark.extended

TRAIN = (
    f"train world-semantic-v1 {SHORT} --model.arch mynet --loss.terms semantic-v1:0.5 length:0.1,scale=2 "
    "zero-forcing:0.1 --optim.steps 4 --optim.ema 0.9 --health-every 2 --log-every 2 --plugin mine.py"
)
KILLED_AFTER_A_CHECKPOINT = """
import os, sys
from semraft.cli.main import run
from semraft.training.adamw import AdamW
from tests.systems import kill_this_process

def kill_if_saved(*arguments, step=AdamW.step):
    step(*arguments)
    if os.path.exists("killed/checkpoints/last.pt"):
        kill_this_process()

AdamW.step = kill_if_saved
run(sys.argv[1:])
"""


def test_a_custom_network_is_trained_resumed_evaluated_and_reported(call):
    call(f"{TRAIN} --output whole")
    assert "--resume parts --plugin" in call(f"{TRAIN} --output parts --max-minutes 0", 75)
    torch.rand(3)  # The resumed run must not depend on the state of the global generator.
    assert f"--plugin {Path('mine.py').resolve()}" in call("train --resume parts", 2)
    assert "has changed" not in call("train --resume parts --plugin mine.py")
    assert_same_weights("whole", "parts")

    call("evaluate parts --dataset world --pairs 1 --size 64 96 --json e.json --plugin=mine.py")
    last = json.loads(Path("parts/metrics.jsonl").read_text("utf-8").splitlines()[-1])
    assert json.loads(Path("e.json").read_text("utf-8"))["metrics"]["epe"] == pytest.approx(last["epe"])
    health = json.loads(Path("parts/health.jsonl").read_text("utf-8").splitlines()[-1])
    assert health["share_pct_length"] > 0
    assert -1 <= health["cosine_length_network"] <= 1
    assert "floor_length" not in health  # Its plain mean includes the sky, which has no ground truth.
    call("report parts --plugin mine.py")
    assert "length_loss" in Path("report.html").read_text("utf-8")
    assert "parts" in call("diagnose parts")

    for number in (1, 2):
        cv2.imwrite(f"{number}.png", np.random.default_rng(number).integers(0, 256, (66, 70, 3), np.uint8))
    call("convert parts/checkpoints/last.pt mine.safetensors --plugin mine.py")
    assert "mine.py" in call("predict 1.png 2.png --weights mine.safetensors --out flow", 2)
    call("predict 1.png 2.png --weights mine.safetensors --out flow --plugin mine.py")
    model = semraft.load("parts/checkpoints/last.pt", plugins="mine.py")
    np.testing.assert_array_equal(
        semraft.read_flow("flow/1.flo")[0], semraft.predict(model, "1.png", "2.png")
    )
    model.module.load_state_dict(torch.load("parts/checkpoints/last.pt")["model"])
    assert "custom network" in call("export mine.safetensors mine.onnx --plugin mine.py", 2)

    torch.save(model.module.state_dict(), "plain.pth")
    call(f"{TRAIN} --model.weights plain.pth --output tuned --max-minutes 0", 75)
    Path("mine.py").write_text(PLUGIN.replace("- 9", "- 8"))
    assert "other code in mine.py" in call("train --resume tuned --plugin mine.py", 2)
    assert "(the code of mine.py)" in call("train --resume tuned --plugin mine.py --accept-edits")
    assert "has changed" in call("report tuned --out tuned.html")
    assert not {"length", "shifted", "mynet"} & {*TERMS, *DATASETS, *CUSTOM_ARCHITECTURES}


@pytest.mark.usefixtures("as_command")
def test_a_checkpoint_or_run_that_names_a_plugin_imports_nothing(call):
    call(f"{TRAIN} --output run --max-minutes 0", 75)
    Path("mine.py").write_text("open('imported', 'w')\n" + PLUGIN)
    for command in (
        "train --resume run",
        "train --from run --output again",
        f"train world-base {SHORT} --model.arch auto --model.weights run/checkpoints/last.pt",
        "evaluate run/checkpoints/last.pt --dataset world --pairs 1",
    ):
        output = call(command, 2)
        # A checkpoint records only the name of the file.
        assert f"--plugin {'mine.py' if 'last.pt' in command else Path('mine.py').resolve()}" in output
        assert output.count("\n") == 1
    call("diagnose run")
    with pytest.raises(ValueError, match="--plugin"):
        semraft.load("run/checkpoints/last.pt")
    assert not Path("imported").exists()


def test_the_listings_show_the_parts_of_a_plugin_named_as_a_module(call, monkeypatch):
    Path("mine.py").rename("listed_parts.py")
    monkeypatch.setitem(sys.modules, "listed_parts", None)
    monkeypatch.delitem(sys.modules, "listed_parts")
    listed = json.loads(call("losses --json --plugin listed_parts"))["length"]
    assert (listed["scalar"], listed["defaults"]) == ("length_loss", {"scale": 1.0, "squared": False})
    assert "Noise that moves" in call("datasets --plugin listed_parts")
    assert "an unused layer" in call("architectures --plugin listed_parts --plugin listed_parts.py")
    assert "--plugin" in call("train world-base --help")


@pytest.mark.parametrize(
    ("old", "new", "named"),
    [
        ("import semraft\n", "import no_such_module\n", "no_such_module"),
        ("def length(inputs,", "def length(inputs,,", "SyntaxError"),
        ('{"shifted":', '{"world":', "'world' is already"),
        ('{"mynet":', '{"small":', "'small' is already defined"),
        ("semraft.Term(values=length)", "length", "semraft.Term"),
        ("(values=length)", "(values=length, needs=('label',))", "labels1"),
        ("(values=length)", "(values=length, scalar='flow_loss')", "scalar"),
        ('"mynet": Net}', '"mynet": Net()}', "instance"),
        ('{"shifted": shifted}', "[shifted]", "must be a dict"),
        ("self.decoder(features))", "self.decoder(features[:, :3]))", "network 'mynet' failed: RuntimeError"),
        ("(inputs.flows[-1] - 9)", "(inputs.labels1 - 9)", "`needs`"),
        ("int(pair.id)", "int(pair.name)", "of dataset 'shifted' failed: AttributeError"),
    ],
)
def test_a_broken_plugin_gets_one_line_with_its_file_and_line(call, old, new, named):
    line = PLUGIN[: PLUGIN.index(old)].count("\n") + 1
    assert_reported(call, PLUGIN.replace(old, new, 1), line, named)


@pytest.mark.parametrize(
    ("old", "new", "definition", "named"),
    [
        ("return flows[1:]", "return [flows[-1][..., ::2]]", "def forward", "(2, 2, 64, 32)"),
        ("return flows[1:]", "return {'flow': flows[-1]}", "def forward", "a dict"),
        ("return flows[1:]", "return [flows[-1].detach()]", "def forward", "no gradient"),
        (".pow(1 + squared).mean()", "", "def length", "(2, 2, 64, 64)"),
        ("np.float32([2, 0])", "np.float32([np.nan, 0])", "def read", "flow is NaN"),
    ],
)
def test_a_wrong_result_is_reported_with_the_line_of_its_function(call, old, new, definition, named):
    line = PLUGIN[: PLUGIN.index(definition)].count("\n") + 1
    assert_reported(call, PLUGIN.replace(old, new, 1), line, named)


def assert_reported(call, plugin, line, named):
    Path("mine.py").write_text(plugin)
    parts = "--model.arch mynet --loss.terms length:1 --data.train shifted --data.validation shifted"
    output = call(f"train world-base {SHORT} {parts} --output run --plugin mine.py", 2)
    *notices, error = output.splitlines()
    assert all("is_pretrained" in notice or "--data.world" in notice for notice in notices)
    assert f"mine.py:{line}: " in error
    assert named in error
    assert not Path("run").exists()
    assert "length" not in TERMS


@pytest.mark.parametrize(
    ("options", "named"),
    [
        ("--loss.terms matching:1", "'matching' needs features1"),
        ("--loss.terms segmentation:1", "'segmentation' needs segmentation1"),
        ("--model.heads occlusion", "--model.heads"),
        ("--loss.terms length:1,squared=maybe", "true or false"),
        ("--plugin missing.py", "missing.py: no such file"),
        ("--plugin missing", "missing: no such module"),
    ],
)
def test_what_a_custom_network_lacks_is_rejected_before_the_first_step(call, options, named):
    assert named in call(f"{TRAIN} {options} --output run", 2)
    assert not Path("run").exists()


@pytest.mark.slow
def test_a_dataset_reaches_loader_workers(call):
    options = f"{SHORT} --model.arch mynet --data.train shifted --data.validation shifted --optim.steps 2"
    for workers in (0, 1):
        command = f"train world-base {options} --optim.ema 0.5 --loss.terms --data.workers {workers}"
        assert "also training pairs" not in call(f"{command} --output run{workers} --plugin mine.py")
    assert_same_weights("run0", "run1")
    # Its `read` is a closure in a module that a spawned process has not imported.
    dataset = semraft.open_dataset("shifted", plugins=[Path("mine.py")])
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        sample = pool.submit(dataset.read, dataset.pairs[3]).result(PATIENCE_S)
    assert (sample.id, sample.dataset) == ("3", "shifted")
    assert np.array_equal(sample.image2, pickle.loads(pickle.dumps(dataset))[3].image2)


def test_a_term_written_into_semrafts_own_dict_counts_as_the_plugins(call):
    direct = 'from semraft.losses.terms import TERMS\nTERMS["length"] = semraft.Term(values=length)'
    Path("mine.py").write_text(PLUGIN.replace('TERMS = {"length": semraft.Term(values=length)}', direct))
    assert "length" in call("losses --plugin mine.py")
    assert "length" not in TERMS


def test_a_study_file_may_use_the_names_of_the_dicts_for_settings(call):
    text = (EXAMPLES / "edge_loss.py").read_text("utf-8")
    Path("study.py").write_text(text + 'TERMS = {"v1": "semantic-v1:0.5"}\nDATASETS = ["viper"]\n')
    assert load_study(Path("study.py")).plugins == ()


@pytest.mark.slow
def test_the_example_loss_reaches_the_runs_of_its_study(call):
    text = (EXAMPLES / "edge_loss.py").read_text("utf-8")
    Path("study.py").write_text(text.replace("(0, 1, 2)", "(0,)").replace('"edge:', '"egde:'))
    assert re.search("edge: unknown .*'egde'", call("study run study.py", 2))
    assert not Path("studies").exists()
    Path("folder").mkdir()
    Path("mine.py").rename("folder/network.py")
    Path("folder/study.py").write_text(text.replace("(0, 1, 2),", "(0,), plugins=['network.py'],"))
    call(f"study run folder/study.py {SHORT} --model.arch mynet --optim.steps 2 --jobs 1 --only edge")
    lines = Path("studies/edge/runs/edge-seed0/metrics.jsonl").read_text("utf-8").splitlines()
    assert json.loads(lines[0])["edge_loss"] > 0


def test_the_example_dataset(call, rng):
    for split in ("train", "val"):
        Path(f"drives/{split}/{split}-drive").mkdir(parents=True)
        stem = f"drives/{split}/{split}-drive/000001"
        frame = cv2.GaussianBlur(rng.integers(0, 256, (64, 80, 3), dtype=np.uint8), (0, 0), 1.5)
        for name, shift in (("a", 0), ("b", 2)):
            cv2.imwrite(f"{stem}_{name}.png", np.roll(frame, shift, axis=1))
        semraft.write_flow(f"{stem}_flow.png", np.full((64, 80, 2), (2, 0), np.float32), encoding="kitti")
    plugin = f"--plugin {shlex.quote(str(EXAMPLES / 'my_drive.py'))}"
    call(f"data check drives --dataset my-drive {plugin}")
    call(f"data pack drives --out packed --dataset my-drive {plugin}")
    data = "--data.train my-drive --data.validation my-drive --data.root packed"
    call(f"train world-base {SHORT} {data} --optim.steps 1 --output run {plugin}")
    result = semraft.evaluate("zero", "my-drive", root="drives", plugins=EXAMPLES / "my_drive.py")
    assert result.metrics["epe"] == 2


@pytest.mark.slow
def test_the_example_of_a_plain_module(call):
    file, arch = "torchvision_raft.py", "tv-raft"
    sizes = "--data.world.size 128 128 --data.crop 128 128 --optim.batch 1 --optim.steps 1"
    plugin = f"--plugin {shlex.quote(str(EXAMPLES / file))}"
    output = call(f"train world-semantic-v1 {SHORT} {sizes} --model.arch {arch} --output run {plugin}")
    assert re.search("'matching'.*features.*skipped", output)
    call(f"evaluate run/checkpoints/last.pt --dataset world --pairs 1 --size 128 128 {plugin}")
    assert torch.load("run/checkpoints/last.pt")["arch"] == arch


@pytest.mark.slow
def test_a_killed_run_resumes_bit_identically(call):
    command = f"{TRAIN} --optim.steps 8 --checkpoint-every 3"
    call(f"{command} --output whole")
    Path("mortal.py").write_text(KILLED_AFTER_A_CHECKPOINT, "utf-8")
    process = start_python(["mortal.py", *shlex.split(command), "--output", "killed"], Path("log.txt"), {})
    assert wait_for_exit(process) == KILLED, Path("log.txt").read_text("utf-8")
    assert torch.load("killed/checkpoints/last.pt")["step"] < 8
    call("train --resume killed --plugin mine.py")
    assert_same_weights("whole", "killed")


@pytest.mark.slow
def test_two_processes_train_a_network_with_unused_parameters(call):
    torchrun = [sys.executable, "-m", "torch.distributed.run", "--standalone", "--nproc-per-node", "2"]
    command = [*torchrun, "-m", "semraft", *shlex.split(f"{TRAIN} --output run")]
    subprocess.run(command, check=True, timeout=PATIENCE_S)
    assert torch.load("run/checkpoints/last.pt")["step"] == 4


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore")  # Ray leaves files open.
def test_the_parts_of_a_study_file_reach_its_runs_on_ray(call, cluster):
    Path("study.py").write_text((EXAMPLES / "edge_loss.py").read_text("utf-8").replace("(0, 1, 2)", "(0,)"))
    options = (
        f"{SHORT} --optim.steps 2 --model.arch mynet --plugin mine.py --only edge --ray {cluster.address}"
    )
    command = [sys.executable, "-m", "semraft", "study", "run", "study.py", *shlex.split(options)]
    subprocess.run(command, check=True, timeout=PATIENCE_S)
    assert "edge_loss" in Path("studies/edge/runs/edge-seed0/metrics.jsonl").read_text("utf-8")


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:The .grad attribute")
@pytest.mark.parametrize(
    "plain_calls", [pytest.param(0, marks=pytest.mark.slow), 4], ids=["in the trial", "in the first step"]
)
def test_compiled_code_allows_a_backward_pass_for_each_term(call, plain_calls):
    """torch decides in a graph's first backward pass whether to allow several. The trial makes four calls."""
    # The product is saved for the backward pass, which may reuse its memory. A sine would be recomputed.
    compiled = 'wave = torch.compile(lambda x: (x @ x.mT).sin(), backend="aot_eager")\n'
    compiled += "calls = iter(range(1000))\n"
    step = f"self.decoder(wave(features) if self.training and next(calls) >= {plain_calls} else features)"
    Path("mine.py").write_text(PLUGIN.replace("self.decoder(features)", step) + compiled)
    call(f"{TRAIN} --optim.steps 2 --output run")
    assert json.loads(Path("run/health.jsonl").read_text("utf-8").splitlines()[-1])["share_pct_length"] > 0


@pytest.mark.filterwarnings("ignore:None of the inputs")
def test_reentrant_checkpointing_trains_to_the_end_or_is_refused_at_once(call):
    wrapped = "torch.utils.checkpoint.checkpoint(self.decoder, features, use_reentrant=True)"
    Path("mine.py").write_text(
        "import torch.utils.checkpoint\n" + PLUGIN.replace("self.decoder(features)", wrapped)
    )
    assert "use_reentrant" in call(f"{TRAIN} --optim.steps 2 --output run")
    assert Path("run/checkpoints/last.pt").exists()
    assert "use_reentrant" in call(f"{TRAIN.replace(':0.1,scale=2', ':1,share=0.2')} --output other", 2)
    assert not Path("other").exists()
