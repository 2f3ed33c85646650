"""Pickle a populated instance of each dataclass of the manual."""

import json
import pickle
from dataclasses import replace
from pathlib import Path

import numpy as np
import torch

import semraft
from semraft.config import LossConfig, TermConfig, changed, with_terms
from semraft.config.architectures import ARCHITECTURES
from semraft.config.recipes import RECIPES
from semraft.data.frames import frame_pairs, single_frames
from semraft.losses.auxiliary_term import TermInputs
from semraft.losses.terms import TERMS
from semraft.models.refinement import EncodedPair
from semraft.sample import View, Viewed
from semraft.studies import Study
from tests.releases.outline import flow_grid, made_up_images, outline, sample_means
from tests.releases.shrinking import repeat_first_values
from tests.small_runs import run

SIZE = (64, 96)
VIDEO = Path("drive.mp4")
DATASETS = {
    "viper": ("viper", "viper"),
    "pack": ("viper", "pack"),
    "files": ("files", "viper"),
    "kitti": ("kitti", "kitti"),
    "virtual-kitti": ("virtual-kitti", "virtual-kitti"),
}


def write_sources():
    """Write the files that the pickled datasets and frames refer to."""
    size = "--size {} {}".format(*SIZE)
    for layout in ("viper", "kitti", "virtual-kitti"):
        run(f"data synthesize {layout} --layout {layout} --train 1 --val 1 {size}")
    run("data pack viper --dataset viper --out pack --workers 1")
    run("data describe viper")
    run(f"data synthesize {VIDEO} --layout video --frames 4 {size}")


def datasets():
    """Return a dataset for each kind of reader."""
    opened = {name: semraft.open_dataset(*place) for name, place in DATASETS.items()}
    opened |= {name: semraft.open_dataset(name, split="val", size=SIZE) for name in ("world", "shapes")}
    return {f"dataset-{name}": replace(dataset, pairs=dataset.pairs[:1]) for name, dataset in opened.items()}


def settings():
    """Return the records that configure semraft, with other values than their defaults."""
    base = changed(RECIPES["viper-v1"].config, seed=3, optim={"steps": 7}, data={"crop": (64, 80)})
    variants = {"base": base, "smooth": with_terms(base, "smoothness:0.5,where=things")}
    return {
        "study": Study(name="mine", about="smoothness", variants=variants, base="base", seeds=(4, 5)),
        "recipe": RECIPES["viper-v1"],
        "terms": dict(TERMS),
        "architectures": dict(ARCHITECTURES),
        "augment": semraft.Augment((32, 48)),
        "scene-options": semraft.SceneOptions(road=False, field_of_view_deg=70.0),
        "object-options": semraft.ObjectOptions(min_score=0.7, detect_every=2),
    }


def frames():
    """Return the records of a video, without their generators, which cannot be pickled."""
    listed = frame_pairs([VIDEO])
    return {
        "frame-pair": next(listed.pairs),
        "frame-pairs": replace(listed, pairs=iter(())),
        "frames": replace(single_frames([VIDEO]), frames=iter(())),
    }


def training(sample):
    """Return a network with heads, and the records of a training step."""
    network = semraft.raft_tiny().add_heads(["segmentation", "warp-occlusion"], 0).eval()
    repeat_first_values(network.state_dict())
    batch = semraft.collate([sample])
    with torch.no_grad():
        prediction = network(batch.image1, batch.image2, 1)
    view = View(size=SIZE, top_px=1.0, left_px=2.0, scale=1.5, upside_down=False, left_to_right=True)
    prediction = replace(prediction, viewed=Viewed(view, prediction.flows))
    features = {"features1": torch.ones(1, 4, 8, 12), "features2": torch.zeros(1, 4, 8, 12)}
    records = {
        "network": network,
        "term-inputs": TermInputs(
            prediction=prediction,
            batch=batch,
            term=TERMS["smoothness"],
            config=TermConfig(name="smoothness", weight=0.5),
            trusted=batch.valid,
            flows=prediction.flows,
            loss=LossConfig(gamma=0.9),
        ),
        "encoded-pair": EncodedPair(image1=batch.image1, image2=batch.image2, num_updates=3, **features),
        "estimate": semraft.estimate(network, sample.image1, sample.image2, 1),
        "evaluation": semraft.evaluate(network, semraft.open_dataset("viper", "viper"), num_updates=1),
    }
    repeat_first_values(prediction.segmentation1)
    repeat_first_values(prediction.segmentation2)
    return records


def geometry():
    """Return the results of the scene geometry for a synthetic street with objects."""
    sample = semraft.open_dataset("world", split="val", size=(96, 192))[0]
    stream = semraft.Stream(semraft.load(), fast=True, frames_per_s=10, field_of_view=80)
    stream.push(sample.image1, objects=sample.instances1)
    result = stream.push(sample.image2)
    assert result.objects
    assert result.scene.camera is not None
    camera = semraft.calibrate(VIDEO, field_of_view=70, camera_height=1.5)
    ids = np.array([[0, 1], [2, 2]], np.int32)
    return {
        "stream-result": replace(result, scene=replace(result.scene, lens=camera)),
        "instances": semraft.Instances(ids, classes=("car", "person"), scores=np.array([0.9, 0.6])),
    }


def store(records):
    """Write each record into `pickles/`, with its outline and the means of a dataset's first sample."""
    Path("pickles").mkdir(exist_ok=True)
    for name, record in records.items():
        content = {"record": outline(record)}
        if name.startswith("dataset-"):
            content["sample"] = sample_means(record[0])
        if name == "network":
            content["flow"] = flow_grid(semraft.predict(record, *made_up_images(), 1))
        Path(f"pickles/{name}.pickle").write_bytes(pickle.dumps(record))
        Path(f"pickles/{name}.json").write_text(json.dumps(content), "utf-8")


def write_pickles():
    """Write all pickles, and the files that they refer to, into the working directory."""
    write_sources()
    sample = semraft.open_dataset("viper", "viper")[0]
    store({"sample": sample} | datasets() | settings() | frames() | training(sample) | geometry())
