"""Plugins that tests build in memory or write to a file."""

from pathlib import Path
from types import ModuleType


def plugin_of(name="made_plugin", **dicts):
    module = ModuleType(name)
    vars(module).update(dicts)
    return module


def write(path, text):
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).write_text(text, encoding="utf-8")
    return path
