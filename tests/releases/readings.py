"""What a release reads from stored files. A fixture holds the readings of the release that wrote it."""

import json
from pathlib import Path

import numpy as np
import torch

import semraft
from tests.releases.outline import made_up_images, sample_means
from tests.small_runs import run

OUTPUTS = ("flow", "segmentation1", "occlusion", "uncertainty")


def read_predictions(weights, plugins):
    """Return some values of each output that a file of weights predicts, and the names of its classes."""
    network = semraft.load(weights, device="cpu", plugins=plugins)
    images = torch.from_numpy(made_up_images()).permute(0, 3, 1, 2).float()
    with torch.no_grad():
        prediction = network(images[:1], images[1:], 2)
    outputs = {name: getattr(prediction, name, None) for name in OUTPUTS}
    values = {
        name: output.flatten()[:: output.numel() // 23].tolist()
        for name, output in outputs.items()
        if output is not None
    }
    return values | {"classes": list(getattr(network, "class_names", ()))}


def read_dataset(name, root, split, plugins):
    """Return the means of each sample of a dataset, and the names of its classes."""
    dataset = semraft.open_dataset(name, root, split, plugins=plugins)
    return {
        "samples": {pair.id: sample_means(dataset.read(pair)) for pair in dataset.pairs},
        "classes": [entry.name for entry in getattr(dataset, "classes", ())],
    }


def read_camera_values(camera):
    """Return the numbers of a camera, and where its focal length and its height come from."""
    numbers = [*camera.size, *np.ravel(camera.intrinsics), *camera.distortion, camera.height_m]
    sources = [camera.focal_certainty.source, camera.height_certainty.source]
    return {"numbers": list(map(float, numbers)), "model": camera.model, "sources": sources}


def read_log(folder):
    """Return the lines of a run's metrics.jsonl."""
    return [json.loads(line) for line in Path(folder, "metrics.jsonl").read_text("utf-8").splitlines()]


def read_losses(folder):
    """Return the losses of each step of a run."""
    steps = [line for line in read_log(folder) if line["split"] == "train"]
    return [{name: line[name] for name in line if name.endswith("_loss")} for line in steps]


def read_states(study):
    """Return the state of each run of a study."""
    runs = json.loads(run(f"study status {study} --json"))[study]
    return {name: status["state"] for name, status in runs.items()}
