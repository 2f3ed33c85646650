"""Every command that reads a file of a later format says so in one line and changes nothing."""

import json
import shutil
from pathlib import Path

import pytest
import torch
from safetensors.torch import save_file

import semraft as package
from semraft.storage.records import DamagedFile
from semraft.storage.versions import FORMAT_VERSIONS, LaterFormat, check_format_version
from semraft.studies import runner
from semraft.studies.study import load_study
from tests.e2e.commands import semraft
from tests.small_runs import STUDY_FILE, TINY, run

RUN = "study/runs/base-seed0"
CHECKPOINT = f"{RUN}/checkpoints/last.pt"
FILES = {"run": f"{RUN}/environment.json", "study": "study/study.json", "pack": "pack/manifest.json"}
FRAME = "viper/val/img"


@pytest.fixture(scope="module")
def current(tmp_path_factory):
    """A study with one finished run, and a pack."""
    folder = tmp_path_factory.mktemp("current")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        Path("mine.py").write_text(STUDY_FILE)
        runner.prepare(load_study(Path("mine.py")), Path("study"))
        run(f"train --from study/jobs/base-seed0.json --output {RUN}")
        run("data synthesize viper --layout viper --train 1 --val 1 --size 64 72")
        run("data pack viper --dataset viper --out pack --workers 1")
        for number, frame in enumerate(sorted(Path(FRAME).rglob("*.*"))):
            shutil.copy(frame, f"frame{number}{frame.suffix}")
    return folder


@pytest.fixture
def in_a_copy(current, tmp_path, monkeypatch):
    monkeypatch.chdir(shutil.copytree(current, tmp_path / "copy"))


def make_later(kind):
    """Give a file the next format version, and content that today's schema rejects."""
    later = FORMAT_VERSIONS[kind] + 1
    if kind == "checkpoint":
        torch.save({"semraft": later, "network": {}}, CHECKPOINT)
        return CHECKPOINT
    if kind == "run":
        Path(RUN, "config.json").write_text('{"schedule": "cosine"}')
    Path(FILES[kind]).write_text(json.dumps({"format": later}))
    return FILES[kind]


def contents():
    files = (file for file in Path().rglob("*") if file.is_file() and file.suffix != ".lock")
    return {file: file.read_bytes() for file in files}


@pytest.mark.usefixtures("in_a_copy")
def test_files_state_their_format():
    stated = {kind: json.loads(Path(file).read_text())["format"] for kind, file in FILES.items()}
    assert stated | {"checkpoint": torch.load(CHECKPOINT)["semraft"]} == FORMAT_VERSIONS
    assert json.loads(Path(FILES["run"]).read_text())["semraft"] == package.__version__


@pytest.mark.usefixtures("in_a_copy")
@pytest.mark.parametrize(
    ("kind", "command"),
    [
        ("checkpoint", f"train --resume {RUN}"),
        ("checkpoint", f"train --resume {RUN} --extend 1"),
        ("checkpoint", f"train --from {RUN} --model.weights {CHECKPOINT} --output new"),
        ("checkpoint", f"evaluate {CHECKPOINT} --dataset viper --root viper"),
        ("checkpoint", f"predict FRAMES --weights {CHECKPOINT} --out flow"),
        ("checkpoint", f"convert {CHECKPOINT} out.pth"),
        ("checkpoint", f"export {CHECKPOINT} out.onnx"),
        ("checkpoint", f"submit viper viper --weights {CHECKPOINT} --out flow"),
        ("run", f"train --resume {RUN}"),
        ("run", f"train --from {RUN}"),
        ("run", f"diagnose {RUN}"),
        ("run", f"report {RUN}"),
        ("run", "report study"),
        ("run", "study run mine.py --out study"),
        ("study", "report study"),
        ("study", "study status study"),
        ("study", "study run mine.py --out study"),
        ("pack", "data check pack --dataset viper"),
        ("pack", "evaluate zero --dataset viper --root pack"),
        ("pack", f"train viper-baseline {TINY} --data.root viper=pack"),
    ],
)
def test_a_later_format_gets_one_line(kind, command):
    file, before = make_later(kind), contents()
    frames = " ".join(sorted(map(str, Path().glob("frame*"))))
    done = semraft(*command.replace("FRAMES", frames).split(), check=False)
    (line,) = done.stderr.splitlines()
    assert done.returncode == 1
    assert file in line
    assert f"format version {FORMAT_VERSIONS[kind] + 1}" in line
    assert line.endswith("Upgrade semraft to open it.")
    assert contents() == before


def test_a_safetensors_file_of_a_later_format(tmp_path):
    save_file({"weight": torch.zeros(1)}, tmp_path / "later.safetensors", metadata={"semraft": "99"})
    with pytest.raises(LaterFormat, match=r"later\.safetensors"):
        package.load(tmp_path / "later.safetensors")


@pytest.mark.parametrize("version", [0, "2", None, True, 1.5, torch.ones(2)])
def test_a_version_that_is_no_positive_integer_is_corruption(version):
    with pytest.raises(DamagedFile) as raised:
        check_format_version("file", "run", version)
    assert not isinstance(raised.value, LaterFormat)
