"""The entry points: torch.hub, the notebook and shell completion."""

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import cv2
import numpy as np
import pytest
import torch

import semraft
from semraft.cli.completion import completion_script
from semraft.cli.main import COMMANDS, GROUPS, main
from semraft.config import ModelConfig
from semraft.inference.conversions import FlowArray
from semraft.models.weights import build_model
from tests.systems import needs_shell

ROOT = Path(__file__).parents[2]


def test_dir_lists_the_public_names() -> None:
    assert {*semraft.__all__, "losses", "metrics"} == set(dir(semraft))


def test_torch_hub(tmp_path: Path) -> None:
    state = build_model(ModelConfig(arch="small"), 3).state_dict()
    torch.save(state, tmp_path / "small.pt")
    model = torch.hub.load(str(ROOT), "raft_small", source="local", weights=str(tmp_path / "small.pt"))
    assert all(torch.equal(value, state[name]) for name, value in model.state_dict().items())


def test_a_flow_is_shown_as_a_picture() -> None:
    flow = np.zeros((4, 6, 2), np.float32).view(FlowArray)
    flow[..., 0] = 5
    shown = flow._repr_png_()
    assert shown is not None
    picture = cv2.imdecode(np.frombuffer(shown, np.uint8), cv2.IMREAD_COLOR)
    assert picture.shape == (4, 6, 3)
    assert (picture == (0, 0, 255)).all()  # Motion to the right is red, here in BGR order.
    assert flow[..., 0]._repr_png_() is None


def completed(script: Path, *words: str, shell: str = "bash", before: str = "") -> list[str]:
    """Return a shell's completions for the last word, after running some setup commands."""
    line = " ".join(f"'{word}'" for word in ("semraft", *words))
    program = f"{before}source {script}; COMP_WORDS=({line}); COMP_CWORD={len(words)}; _semraft"
    program += "; echo ${COMPREPLY[@]}"
    done = subprocess.run([shell, "-c", program], capture_output=True, text=True, check=True)
    return done.stdout.split()


@needs_shell
def test_completion(tmp_path: Path) -> None:
    script = tmp_path / "completion.sh"
    script.write_text(completion_script(COMMANDS))
    assert {command.split()[0] for command in COMMANDS} == set(completed(script, ""))
    assert set(GROUPS) <= set(completed(script, ""))
    assert completed(script, "data", "ch") == ["check"]
    assert completed(script, "data", "check", "--label") == ["--label-table"]
    assert completed(script, "predict", "a.png", "--ov") == ["--overlay", "--overlay-scale", "--overwrite"]
    assert "world-base" in completed(script, "train", "world-")
    assert "--model.weights" in completed(script, "train", "world-base", "--model.")
    assert completed(script, "train", "--resume", "run", "--ext") == ["--extend"]
    assert completed(script, "study", "run", "smoke", "--on") == ["--only"]


@pytest.mark.extended
@pytest.mark.skipif(shutil.which("zsh") is None, reason="needs zsh")
def test_completion_in_zsh(tmp_path: Path) -> None:
    script = tmp_path / "completion.sh"
    script.write_text(completion_script(COMMANDS))
    before = "autoload -U compinit bashcompinit; compinit -D -u; bashcompinit; setopt ksharrays; "
    found = completed(script, "data", "check", "--label", shell="zsh", before=before)
    assert "--label-table" in found
    assert "--overlay" not in found


def test_threads_wait_asleep_but_in_trainings(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TQDM_MININTERVAL", "10")
    monkeypatch.setattr(signal, "signal", lambda number, handler: None)
    for command, policy in (
        ("predict", "passive"),
        ("evaluate", "passive"),
        ("train", None),
        ("study", None),
    ):
        monkeypatch.setenv("OMP_WAIT_POLICY", "")
        monkeypatch.delenv("OMP_WAIT_POLICY")
        monkeypatch.setattr(sys, "argv", ["semraft", command, "--help"])
        with pytest.raises(SystemExit):
            main()
        assert os.environ.get("OMP_WAIT_POLICY") == policy


@pytest.mark.extended
def test_garbage_is_collected_again_after_the_imports() -> None:
    program = (
        "import gc; from semraft.cli.main import run; run(['predict', 'a.png', 'b.png']); "
        "print(gc.isenabled(), gc.get_freeze_count() > len(gc.get_objects()))"
    )
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "True True\n"
