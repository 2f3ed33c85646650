"""Write the files of weighted objects, pretrained plugins and photographs into the working directory.

`history.run_at_commit` runs this script with release 0.8.0 or a later one.
"""

import base64
import json
import pickle
from dataclasses import replace
from pathlib import Path

import cv2

import semraft

if __package__:
    from tests.releases import write_classes, write_files
else:
    import write_classes
    import write_files

run = write_files.run
SHORT = f"{write_classes.SHORT} --optim.steps 3"
PLUGIN = """\
import semraft

ARCHITECTURES = {"mine": lambda: semraft.load("first")}
"""
RUNS = {
    "weighted": "viper-objects --weights first --data.root viper --data.validation viper "
    "--loss.terms class-weight:0.2,min-frac=0.005",
    "pretrained": "world-base --plugin pretrained.py --model.arch mine",
    "frozen": "world-base --model.arch sea-raft-s --model.freeze context --optim.learning-rate 1e-5",
    "sided": "files-segmentation --weights first --data.root embedded --optim.batch 4",
}
"""The recipe and the options of each run that is stored both stopped and, as NAME-whole, finished."""
STUDY_FILE = """\
from pathlib import Path
from semraft.config import changed, load_config, with_terms
from semraft.studies import Study

base = changed(load_config(Path("first/config.json")), output="")
study = Study(
    name="objects",
    about="more weight on people and vehicles",
    variants={
        "base": base,
        "objects-no-labels": with_terms(base, "class-weight:0.2,labels=none"),
        "objects": with_terms(base, "class-weight:0.2"),
    },
    base="base",
    seeds=(0,),
    metric="epe_objects",
)
"""
MIRRORED_IDS = (0, 2, 1, 3)
SEGMENT = "predict photograph.png --weights sided-whole"


def write_embedded_images() -> None:
    """Write an export of Labelme that has no image files into `embedded/`, and convert it."""
    Path("embedded").mkdir()
    for number, name in enumerate(write_classes.PLACES):
        image = cv2.imencode(".png", write_classes.photograph(number))[1].tobytes()
        content = write_classes.labelme_record(name) | {"imageData": base64.b64encode(image).decode()}
        Path(f"embedded/{name}.json").write_text(json.dumps(content), "utf-8")
    run("data describe embedded")


def write_escaped_pack() -> None:
    """Write frames whose names Windows forbids into `times/`, and their pack."""
    Path("times").mkdir()
    for number in range(2):
        cv2.imwrite(f"times/12:3{number}.png", write_classes.photograph(number))
    Path("times/pairs.csv").write_text("image1,image2\n12:30.png,12:31.png\n", "utf-8")
    run("data pack times --dataset files --split train --workers 1 --out times-pack")


def write_pickles() -> None:
    """Pickle a dataset whose classes have sides, and a network with a frozen encoder."""
    dataset = replace(semraft.open_dataset("files", "embedded"), mirrored_ids=MIRRORED_IDS)
    Path("sided.pickle").write_bytes(pickle.dumps(dataset))
    model = semraft.raft_large()
    model.freeze_encoder("context")
    Path("frozen.pickle").write_bytes(pickle.dumps(model))


def write_objects() -> None:
    """Write all files for `test_old_objects.py`."""
    write_embedded_images()
    write_escaped_pack()
    write_pickles()
    Path("pretrained.py").write_text(PLUGIN, "utf-8")
    run("data synthesize viper --layout viper --train 2 --val 2 --size 64 72")
    run(f"train world-base {SHORT} --optim.steps 1 --output first")
    for name, recipe in RUNS.items():
        first, options = recipe.split(maxsplit=1)
        run(f"train {first} {SHORT} {options} --output {name}-whole")
        write_files.run_and_stop(f"train {first} {SHORT} {options} --output {name}")
    write_classes.write_study("objects.py", STUDY_FILE)
    cv2.imwrite("photograph.png", write_classes.photograph(9))
    run(f"{SEGMENT} --out segmented")


if __name__ == "__main__":
    write_files.main(write_objects)
