"""Activation of plugins: inside `use_plugins`, their parts are found by name like the built-in parts."""

import re
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import Any

from semraft.config.architectures import PTLFLOW
from semraft.plugins.loading import REGISTRY_LOCK, Plugin, Plugins, as_sources, import_plugin, registries
from semraft.storage.user_code import KINDS, PluginError, changed_files
from semraft.system.notices import warn

_NAME = re.compile(r"[a-z][\w-]*")
"""The form of a part's name. Commas, colons and equal signs separate values on the command line."""
_RESERVED = {"DATASETS": ("files", "shapes", "world"), "ARCHITECTURES": ("auto", "large", "small", "tiny")}
"""The names that options and weight files give a fixed meaning. A further one would break plugins."""


@dataclass(slots=True)
class _Activation:
    plugin: Plugin
    registrations: ExitStack
    users: int = 0


_active: dict[str, _Activation] = {}
"""The active plugins by their files."""


def active_plugins() -> tuple[Plugin, ...]:
    """Return the plugins whose parts are available."""
    return tuple(activation.plugin for activation in _active.copy().values())


def defines_network(name: str) -> bool:
    """Return whether ptlflow or an active plugin defines an architecture of this name."""
    is_of_plugin = any(name in plugin.parts["ARCHITECTURES"] for plugin in active_plugins())
    return is_of_plugin or name.startswith(PTLFLOW)


def has_parts(plugin: Plugin) -> bool:
    """Return whether a module defines at least one loss term, dataset or architecture."""
    return any(plugin.parts.values())


@contextmanager
def use_plugins(plugins: Plugins) -> Iterator[None]:
    """Make the loss terms, datasets and architectures of plugins available inside a `with` block.

    A part with the name of a built-in one replaces it, with a warning.

    Args:
        plugins: A path, a module name or a module, or a sequence of them. Active plugins are skipped.

    Raises:
        PluginError: A plugin cannot be imported, defines no part or an invalid part, or uses a name that is
            reserved or taken by another plugin.
    """
    with ExitStack() as stack:
        for source in as_sources(plugins):
            plugin = stack.enter_context(_activated(import_plugin(source)))
            if plugin.parts["ARCHITECTURES"] or plugin.parts["TERMS"]:
                from semraft.ops.kernels.regions import repeatable_backward  # It imports torch.

                stack.enter_context(repeatable_backward())
        yield


@contextmanager
def _activated(plugin: Plugin) -> Iterator[Plugin]:
    """Keep a plugin active until its last user has ended. Calls in several threads end in any order."""
    with REGISTRY_LOCK:
        if plugin.file not in _active:
            _active[plugin.file] = _Activation(plugin, _register_all(plugin))
        activation = _active[plugin.file]
        activation.users += 1
    try:
        if changed_files(activation.plugin.record([]), plugin.record([])):
            warn(
                f"{plugin.file} has changed, but its earlier code is used until the call that loaded it ends"
            )
        yield activation.plugin
    finally:
        with REGISTRY_LOCK:
            activation.users -= 1
            if not activation.users:
                _active.pop(plugin.file).registrations.close()


def _register_all(plugin: Plugin) -> ExitStack:
    """Add all parts of a plugin to their registries, until the returned stack is closed."""
    if not has_parts(plugin):
        raise PluginError(f"{plugin.file}: a plugin must define one of the dicts {', '.join(KINDS)}")
    with ExitStack() as stack:
        for kind, parts in plugin.parts.items():
            for name, part in parts.items():
                _register(plugin, kind, name, part, stack)
        return stack.pop_all()


def _register(plugin: Plugin, kind: str, name: Any, part: object, stack: ExitStack) -> None:
    """Check one part and add it to its registry until `stack` closes."""
    # These modules import torch, which commands without a plugin may not need.
    from semraft.models.custom import CUSTOM_ARCHITECTURES
    from semraft.plugins.datasets import PluginIndex
    from semraft.plugins.parts import checked_architecture, checked_term

    where, built_in = plugin.locate_entry(kind, name), registries()[kind]
    if not isinstance(name, str) or not _NAME.fullmatch(name):
        raise PluginError(
            f"{where}: invalid name {name!r} in {kind}: start with a lowercase letter and use only letters, "
            "digits, - and _"
        )
    registry: dict[str, Any] = CUSTOM_ARCHITECTURES if kind == "ARCHITECTURES" else built_in
    owner = next((other.name for other in active_plugins() if name in other.parts[kind]), "")
    if owner or name in _RESERVED.get(kind, ()):
        raise PluginError(
            f"{where}: {KINDS[kind]} {name!r} is already defined by {owner or 'semraft'}: rename it"
        )
    check = {"TERMS": checked_term, "DATASETS": PluginIndex, "ARCHITECTURES": checked_architecture}
    checked = check[kind](plugin, name, part)
    if name in built_in:
        warn(f"{where}: the plugin's {KINDS[kind]} {name!r} replaces the built-in one: rename it to use both")
    if name in registry:
        stack.callback(registry.update, {name: registry[name]})
    else:
        stack.callback(registry.pop, name)
    registry[name] = checked
