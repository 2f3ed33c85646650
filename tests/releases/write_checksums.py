"""Write runs with checksums of their ground truth and an extended study into the working directory.

`history.run_at_commit` runs this script with release 0.9.0 or a later one.
"""

import pickle
from pathlib import Path
from unittest.mock import patch

import cv2
import numpy as np

import semraft

if __package__:
    from tests.releases import write_classes, write_files
else:
    import write_classes
    import write_files

run = write_files.run
SHORT = f"{write_classes.SHORT} --optim.steps 2 --model.arch tiny"
RUNS = {
    "on-files": "--data.root yard",
    "on-pack": "--data.root yard-pack",
    "on-plugin": "--data.train computed --data.root files=yard,computed=yard --plugin computed.py",
}
"""The options of each run that is stored after its first step."""
PLUGIN = """\
import numpy as np
import semraft


def read(pair):
    image = semraft.read_image(pair.files["image1"])
    flow, valid = np.load("shift.npy") * np.ones((64, 72, 2), np.float32), np.ones((64, 72), bool)
    return semraft.FlowSample(id="", scene="", dataset="", image1=image, image2=image, flow=flow, valid=valid)


def index(root, split):
    pair = semraft.Pair(id="0", scene="0", files={"image1": root / "0a.png"}, still=False)
    return semraft.FlowDataset(name="computed", split=split, pairs=(pair,), read=read)


DATASETS = {"computed": index}
"""
STUDY_FILE = """\
from pathlib import Path
from semraft.config import changed, load_config, with_terms
from semraft.studies import Study

base = changed(load_config(Path("on-files/config.json")), output="")
weighted = with_terms(base, "class-weight:0.2,classes=forklift")
study = Study(name="yard", about="weights", variants=dict(base=base, more=weighted), base="base", seeds=(0,))
"""


def write_yard() -> None:
    """Write a dataset with flow and own classes into `yard/`, and its pack. One class is a score's name."""
    Path("yard").mkdir()
    rows = ["image1,image2,flow,labels1,split"]
    for number, split in enumerate(("train", "train", "val")):
        image = write_classes.photograph(number)
        cv2.imwrite(f"yard/{number}a.png", image)
        cv2.imwrite(f"yard/{number}b.png", np.roll(image, (1, 1), axis=(0, 1)))
        cv2.imwrite(f"yard/mask{number}.png", image[..., 0] // 86)
        semraft.write_flow(f"yard/{number}.flo", np.ones((64, 72, 2), np.float32))
        rows.append(f"{number}a.png,{number}b.png,{number}.flo,mask{number}.png,{split}")
    Path("yard/pairs.csv").write_text("\n".join(rows), "utf-8")
    Path("yard/classes.csv").write_text("id,name,common\n0,floor,road\n1,forklift,\n2,boundary,\n", "utf-8")
    run("data pack yard --dataset files --workers 1 --out yard-pack")


def write_pickles() -> None:
    """Pickle a pack with an origin, and a network with an added head together with its scores."""
    dataset = semraft.open_dataset("files", "yard-pack", split="val")
    model = semraft.raft_tiny().add_heads(["warp-occlusion"], 0).eval()
    scores = semraft.evaluate(model, dataset, num_updates=1)
    Path("yard.pickle").write_bytes(pickle.dumps((dataset, dataset.origin(dataset.pairs[0]), model, scores)))


def write_checksums() -> None:
    """Write all files for `test_old_checksums.py`."""
    write_yard()
    write_pickles()
    write_classes.write_labelme()
    Path("computed.py").write_text(PLUGIN, "utf-8")
    np.save("shift.npy", np.float32(1))
    for name, options in RUNS.items():
        write_files.run_and_stop(f"train files-base {SHORT} {options} --output {name}")
    with patch("semraft.training.session.link_checkpoint", side_effect=OSError("the disk is full")):
        run(f"train files-base {SHORT} --data.root yard --checkpoint-every 1 --output saving", exit_code=1)
    write_classes.write_study("yard.py", STUDY_FILE)
    write_classes.write_study("yard.py", STUDY_FILE, "--extend 1")


if __name__ == "__main__":
    write_files.main(write_checksums)
