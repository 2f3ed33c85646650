"""Write the files of a user's own classes, of SEA-RAFT and of plugins into the working directory.

`history.run_at_commit` runs this script with release 0.7.0 or a later one.
"""

import json
import shutil
import sys
from concurrent.futures import Future
from contextlib import nullcontext
from importlib import import_module
from pathlib import Path
from unittest.mock import patch

import cv2
import numpy as np
import torch

import semraft

if __package__:
    from tests.releases import write_files
else:
    import write_files

run = write_files.run
SHORT = f"{write_files.WORLD} --no-validate-start --checkpoint-every 100"
LANES = ("left lane", "right lane", "Straßenschild")
PLACES = ("alley", "bridge", "corner", "dock", "exit", "ford")
RUNS = {
    "lanes": f"files-segmentation {SHORT} --data.root labelme --weights tiny.pt --optim.batch 2",
    "native": f"files-segmentation {SHORT} --data.root masks-pack --data.classes native --weights tiny.pt",
    "sea-raft": f"world-base {SHORT} --model.arch sea-raft-s --optim.steps 3 --optim.learning-rate 1e-5 "
    "--loss.flow laplace-mixture --loss.terms semantic-v1:1,labels=none",
    "plain": f"world-base {SHORT} --plugin parts.py --model.arch plain --model.heads warp-occlusion "
    "--loss.terms occlusion:1",
}
"""The recipe and the options of each run that is stored both stopped and, as NAME-whole, finished."""
CLASSES_CSV = "id,name,common\n0,background,\n40,van,car\n41,van,car\n7,cone,\n"
PACK = "data pack masks --dataset files --workers 1"
EVALUATE = "evaluate lanes-whole --dataset files --root labelme"
EXPORT = "--heads --num-updates 1 --size 128 128"
JOBS = {
    "job-against": "--weights lanes --against native --formats labels against-labels comparison",
    "job-uncertainty": "--weights sea-raft --formats uncertainty",
}
JOB = f"{write_files.PLAIN_FLOW} --workers 1"
PLUGIN = """\
import numpy as np
import torch

import semraft


class Plain(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.layer = torch.nn.Conv2d(6, 2, 3, padding=1)

    def forward(self, image1, image2, num_updates):
        return [self.layer(torch.cat([image1, image2], dim=1) / 255)] * num_updates


def read(pair):
    frames = dict(zip(["image1", "image2"], np.load(pair.files["archive"])))
    flow, valid = np.ones((64, 72, 2), np.float32), np.ones((64, 72), bool)
    return semraft.FlowSample(id="", scene="", dataset="", **frames, flow=flow, valid=valid)


def archives(root, split):
    pair = semraft.Pair(id="0", scene="0", files={"archive": root / "frames.npy"})
    return semraft.FlowDataset(name="archives", split=split, pairs=(pair,), read=read)


ARCHITECTURES = {"plain": Plain}
DATASETS = {"archives": archives}
"""
STUDY_FILE = """\
from pathlib import Path
from semraft.config import changed, load_config, with_terms
from semraft.studies import Study

base = changed(load_config(Path("tiny/config.json")), output="", optim={"steps": 2})
continued = changed(base, model={"weights": "start"})
study = Study(
    name="partly",
    about="two of three variants continue from the start",
    variants={
        "base": base,
        "v1-no-labels": with_terms(continued, "semantic-v1:1,labels=none"),
        "v1": with_terms(continued, "semantic-v1:1"),
    },
    base="base",
    seeds=(0,),
    start=Study(name="first", about="the start", variants={"first": base}, base="first", seeds=(1,)),
)
"""


def photograph(number: int) -> np.ndarray:
    """Return a smooth image of 64 x 72 pixels that is unrelated to those of other numbers."""
    coarse = np.random.default_rng(number).integers(0, 256, (8, 9, 3), dtype=np.uint8)
    return cv2.resize(coarse, (72, 64), interpolation=cv2.INTER_CUBIC)


def labelme_record(image: str) -> dict[str, object]:
    """Return the content of Labelme's file for a photograph, with a rectangle for each of LANES."""
    boxes = ([[2, 20], [14, 60]], [[40, 20], [70, 60]], [[20, 2], [40, 12]])
    shapes = [
        {"label": name, "points": box, "shape_type": "rectangle"}
        for name, box in zip(LANES, boxes, strict=True)
    ]
    return {"shapes": shapes, "imagePath": f"{image}.png", "imageHeight": 64, "imageWidth": 72}


def write_labelme() -> None:
    """Write an export of Labelme into `labelme/`, and let `data describe` convert it."""
    Path("labelme").mkdir()
    for number, name in enumerate(PLACES):
        cv2.imwrite(f"labelme/{name}.png", photograph(number))
        Path(f"labelme/{name}.json").write_text(json.dumps(labelme_record(name)), "utf-8")
    run("data describe labelme")


def write_masks() -> None:
    """Write tables with a repeated class name into `masks/`, their pack, and an interrupted pack."""
    Path("masks").mkdir()
    rows = ["image1,labels1,split"]
    for number, split in enumerate(("train", "train", "val")):
        image = photograph(number)
        cv2.imwrite(f"masks/{number}.png", image)
        cv2.imwrite(f"masks/mask{number}.png", np.array([0, 40, 41, 7], np.uint8)[image[..., 0] // 64])
        rows.append(f"{number}.png,mask{number}.png,{split}")
    Path("masks/pairs.csv").write_text("\n".join(rows), "utf-8")
    Path("masks/classes.csv").write_text(CLASSES_CSV, "utf-8")
    run(f"{PACK} --out masks-pack")
    packed = import_module("semraft.data.files.packed")
    write_text = packed.write_text

    def stop_before_the_manifest(path: Path, text: str) -> None:
        if path.name == packed.MANIFEST:
            raise KeyboardInterrupt
        write_text(path, text)

    with patch.object(packed, "write_text", stop_before_the_manifest):
        run(f"{PACK} --out masks-unfinished", exit_code=1)


def write_plugin() -> None:
    """Write the plugin `parts.py`, and the pack of its dataset, which has no file for each frame."""
    Path("parts.py").write_text(PLUGIN, "utf-8")
    Path("archives").mkdir()
    np.save("archives/frames.npy", write_files.made_up_images())
    run("data pack archives --dataset archives --plugin parts.py --out archives-pack --workers 1")


def outputs_of(name: str) -> dict[str, np.ndarray]:
    """Return all that the last checkpoint of one of RUNS predicts."""
    model = semraft.load(name, device="cpu", plugins=["parts.py"])
    images = torch.from_numpy(write_files.made_up_images()).permute(0, 3, 1, 2).float()
    with torch.no_grad():
        prediction = model(images[:1], images[1:], 1)
    fields = ("flow", "segmentation1", "occlusion", "uncertainty")
    tensors = {field: getattr(prediction, field) for field in fields}
    arrays = {field: tensor.numpy() for field, tensor in tensors.items() if tensor is not None}
    return arrays | {"class_names": np.array(model.class_names, str)}


def write_runs() -> None:
    """Write each of RUNS, what its checkpoint predicts, and the scores of a decoder."""
    run(f"train world-base {SHORT} --optim.steps 1 --output tiny")
    shutil.copy("tiny/checkpoints/last.pt", "tiny.pt")
    for name, recipe in RUNS.items():
        run(f"train {recipe} --output {name}-whole")
        write_files.run_and_stop(f"train {recipe} --output {name}")
        np.savez(f"{name}.npz", **outputs_of(name))
    run(f"{EVALUATE} --json scores.json")


def write_refused_run() -> None:
    """Write a run that a corrupt file has stopped in its validation, and repair the file."""
    run("data synthesize viper --layout viper --train 2 --val 1 --size 64 72")
    file = max(Path("viper/val/flow").rglob("*.npz"))
    content = file.read_bytes()
    file.write_bytes(content[:100])
    options = "--weights tiny.pt --data.root viper --data.validation viper --output refused"
    run(f"train viper-baseline {SHORT} {options}", exit_code=1)
    file.write_bytes(content)


def write_study(file: str, source: str, options: str = "") -> None:
    """Run the file of a study in `study/`. Its runs train in this process, to save the imports."""

    def train(job) -> Future:  # tests/e2e/jobs.py follows today's runner, and this follows the released one.
        future = Future()
        command = import_module("semraft.studies.job").training_command(job)
        future.set_result(write_files.command_module().run(command[3:]))
        return future

    Path(file).write_text(source, "utf-8")
    with patch("semraft.studies.runner.engine", return_value=lambda: nullcontext(train)):
        run(f"study run {file} --out study {options}")


def write_jobs() -> None:
    """Write each of JOBS as a finished job, and the first one also stopped after one pair."""
    write_files.write_frames()
    for name, options in JOBS.items():
        run(f"predict frames --out {name} {options} {JOB}")
    with write_files.stopped_after(1):
        run(f"predict frames --out job-stopped {JOBS['job-against']} {JOB}", exit_code=1)


def write_classes() -> None:
    """Write all files for `test_old_classes.py`."""
    write_labelme()
    write_masks()
    write_plugin()
    write_runs()
    write_refused_run()
    write_study("partly.py", STUDY_FILE)
    write_jobs()
    torch.save(semraft.sea_raft_m().state_dict(), "sea-raft-m.pt")


def write_graph() -> None:
    """Write a trained SEA-RAFT with a decoder, and its exported graph."""
    run(f"train {RUNS['sea-raft']} --output sea-raft")
    model = semraft.load("sea-raft").add_heads(["segmentation"], 0)
    torch.save(model.state_dict(), "with-decoder.pt")
    run(f"export with-decoder.pt graph.pt2 {EXPORT}")


if __name__ == "__main__":
    write_files.main({"classes": write_classes, "graph": write_graph}[sys.argv[1]])
