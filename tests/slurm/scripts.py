"""The shell scripts of docs/clusters.md, and what tests need to interrupt them."""

import re
from pathlib import Path

import torch

DOCUMENT = Path(__file__).parents[2] / "docs" / "clusters.md"
RECIPE = "viper-baseline --data.root /data --weights raft-things"
"""The recipe and options in the scripts. Tests replace them with a tiny run."""


def scripts():
    """Return the text of each script under the file name that the page gives it."""
    found = re.findall(r"^```sh\n(#!.*?)^```$", DOCUMENT.read_text(), flags=re.MULTILINE | re.DOTALL)
    markers = {
        "torchrun-step.sh": "exec torchrun",
        "train-on.sh": "exec semraft train",
        "job.sh": "sh train-on.sh",
        "study.sh": "semraft study run",
    }
    return {name: next(text for text in found if marker in text) for name, marker in markers.items()}


def write_scripts(folder, recipe, study="viper"):
    """Write the scripts into a folder, with another recipe and another study."""
    for name, text in scripts().items():
        text = re.sub(r"(?<=study run )viper .*(?= &)", lambda _: study, text.replace(RECIPE, recipe))
        (folder / name).write_text(text)


def saved_step(run):
    path = run / "checkpoints" / "last.pt"
    return torch.load(path, weights_only=True)["step"] if path.exists() else 0
