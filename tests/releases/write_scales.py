"""Write a decoder with a reduced height and the short pass, and runs whose mask is not scaled.

`history.run_at_commit` runs this script with release 0.13.0 or a later one.
"""

import json
import pickle
import sys
from importlib import import_module
from pathlib import Path
from unittest.mock import Mock, patch

import torch

import semraft

if __package__:
    from tests.releases import write_classes, write_files
else:
    import write_classes
    import write_files

run = write_files.run
SHORT = f"{write_classes.SHORT} --data.validation-pairs 1"
DECODER = (
    f"train camvid {SHORT} --data.train world --data.validation world --data.world.size 144 144 "
    "--data.augment.min-log2-scale -1 --data.augment.max-log2-scale -1"
)
UNSCALED = f"train world-base {SHORT} --weights saturated.pt --altered unscaled-mask"
DIAGNOSE = "diagnose flat.pt --images frames/000000.png frames/000001.png --json"
EDITED = "losses/objective.py"
MASK_BIAS = 100.0
JOB = f"--out job --formats npy {write_classes.JOB}"


def write_decoder() -> None:
    """Write a decoder that trains at half the frames' height as a stopped run, weights and a pickle."""
    write_files.run_and_stop(f"{DECODER} --output decoder")
    run("convert decoder decoder.safetensors")
    Path("decoder.pickle").write_bytes(pickle.dumps(semraft.load("decoder", device="cpu")))


def write_masks() -> None:
    """Write weights with a flat upsampling and their diagnosis, and runs that begin with a saturated one."""
    model = semraft.raft_tiny()
    *_, weight, bias = model.mask_head.parameters()
    weight.data.zero_()
    torch.save(model.state_dict(), "flat.pt")
    Path("diagnosis.json").write_text(run(DIAGNOSE), "utf-8")
    bias.data[:64] = MASK_BIAS
    torch.save(model.state_dict(), "saturated.pt")
    run(f"{UNSCALED} --output finished")
    write_files.run_and_stop(f"{UNSCALED} --output stopped")


def resume_with_a_possible_edit() -> None:
    """Let the stopped run record its edits for the first time, with one that autoreload may have applied."""
    file = Path("stopped/environment.json")
    environment = json.loads(file.read_text("utf-8"))
    del environment["edits"]
    file.write_text(json.dumps(environment), "utf-8")
    own_code = import_module("semraft.storage.own_code")
    sources = own_code.read_sources()
    sources[EDITED] += b"EDITED = True\n"
    sys.modules[own_code.AUTORELOAD] = Mock()
    with patch.object(own_code, "read_sources", return_value=sources):
        write_files.run_and_stop("train --resume stopped")
    del sys.modules[own_code.AUTORELOAD]


def write_scales() -> None:
    """Write all files for `test_old_scales.py`."""
    write_files.write_frames()
    write_decoder()
    write_masks()
    resume_with_a_possible_edit()
    run(f"predict frames {JOB}")


if __name__ == "__main__":
    write_files.main(write_scales)
