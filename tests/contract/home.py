"""A fresh copy of the inputs for each test, and the commands at toy size."""

import os
import shutil
import warnings
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple
from unittest import mock

import numpy as np
import pytest

from semraft import Instances, SemraftWarning
from semraft.cli import demo_command, demo_drive
from semraft.config import changed
from semraft.inference import drive_targets
from semraft.inference.objects.pretrained.labeler import Labeler
from semraft.inference.targets import targets
from semraft.results.report.viewer import Server
from semraft.studies.built_in.catalog import STUDIES
from semraft.studies.study import load_study
from semraft.training import adaptation
from tests.contract import workspace
from tests.contract.calls import Call, Result
from tests.e2e import small_study


def link_or_copy(source, target):
    """Link the large checkpoints, which semraft replaces and never changes in place."""
    copy = os.link if source.endswith(".pt") else shutil.copy2
    copy(source, target)


class Reference(NamedTuple):
    """What a command's request does in a fresh folder."""

    result: Result
    syncs: int
    """The number of times that it flushes a file or a folder to the disk."""


class Home:
    """The working directory, which is the user's home folder too, and copies of its earlier states."""

    def __init__(self, copies):
        self.copies = copies
        self.path = copies / "home"
        self.references = {}

    def save(self, name):
        shutil.copytree(self.path, self.copies / name, copy_function=link_or_copy)

    def restore(self, name="inputs"):
        os.chdir(self.copies)
        shutil.rmtree(self.path)
        shutil.copytree(self.copies / name, self.path, copy_function=link_or_copy)
        os.chdir(self.path)

    def reference(self, command):
        """Run a command once, and save the state that it leaves under its name."""
        if command not in self.references:
            call = Call(command)
            self.restore()
            with mock.patch("os.fsync") as sync:
                result = call.send()
            assert result.code in call.entry.exit_codes
            assert result.outcome
            self.save(command)
            self.references[command] = Reference(result, sync.call_count)
        return self.references[command]


def shrink_commands(patch):
    study = load_study(Path("mine.py"))
    base = changed(study.variants["base"], data={"train": "viper", "validation": ("viper",)})
    patch.setitem(STUDIES, "viper-demo", replace(study, variants={"base": base}))
    patch.setattr(demo_command, "VARIANTS", ("base",))
    patch.setattr(demo_command, "SHORTER", ("--model.freeze", "features"))
    patch.setattr(demo_command, "PAIRS", {"train": 1, "val": 1})
    patch.setattr(demo_command, "SIZE", (64, 72))
    patch.setattr(demo_drive, "FRAMES", 2)
    patch.setattr(demo_drive, "SIZE", (64, 96))
    for module in (adaptation, drive_targets, targets):
        patch.setattr(module, "MIN_PAIRS", 5)
    patch.setattr(Server, "serve_forever", lambda server: None)


def label_without_a_download(patch):
    def label_bright_pixels(labeler, image):
        is_bright = image[..., 0] > 128
        return Instances(ids=is_bright.astype(np.int32)), 10 * is_bright.astype(np.uint8)

    patch.setattr(
        Labeler, "__init__", lambda self, *_: vars(self).update(notice="", description="brightness")
    )
    patch.setattr(Labeler, "run", label_bright_pixels)
    patch.setattr("semraft.inference.label.shared_labeler", Labeler)


@contextmanager
def open_home(folder):
    home = Home(folder)
    home.path.mkdir()
    with (
        pytest.MonkeyPatch.context() as patch,
        warnings.catch_warnings(action="ignore", category=SemraftWarning),
    ):
        small_study.enter(home.path, patch)
        for name in ("HOME", "USERPROFILE"):
            patch.setenv(name, str(home.path))
        patch.setenv("OMP_NUM_THREADS", "1")  # The demo sets it.
        workspace.write_inputs()
        shrink_commands(patch)
        label_without_a_download(patch)
        home.save("inputs")
        yield home
