"""Plugins that tests build in memory."""

from types import ModuleType


def plugin_of(name="made_plugin", **dicts):
    module = ModuleType(name)
    vars(module).update(dicts)
    return module
