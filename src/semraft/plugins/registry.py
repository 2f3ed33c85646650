"""Activation of plugins: inside `use_plugins`, their parts are found by name like the built-in parts."""

import re
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from semraft.notices import warn
from semraft.plugins.loading import KINDS, Plugin, Plugins, as_sources, import_plugin, registries
from semraft.storage.user_code import PluginError

_NAME = re.compile(r"[a-z][\w-]*")
"""The form of a part's name. Commas, colons and equal signs separate values on the command line."""
_RESERVED = {"DATASETS": ("files", "shapes", "world"), "ARCHITECTURES": ("auto", "large", "small", "tiny")}
"""The names that options and weight files give a fixed meaning. A further one would break plugins."""

_active: list[Plugin] = []


def active_plugins() -> tuple[Plugin, ...]:
    """Return the plugins whose parts are available."""
    return tuple(_active)


def defines_network(name: str) -> bool:
    """Return whether an active plugin defines an architecture of this name."""
    return any(name in plugin.parts["ARCHITECTURES"] for plugin in _active)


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
            plugin = import_plugin(source)
            if plugin.file in (other.file for other in _active):
                continue
            if not has_parts(plugin):
                raise PluginError(f"{plugin.file}: a plugin must define one of the dicts {', '.join(KINDS)}")
            for kind, parts in plugin.parts.items():
                for name, part in parts.items():
                    _register(plugin, kind, name, part, stack)
            if plugin.parts["ARCHITECTURES"] or plugin.parts["TERMS"]:
                from torch._functorch import config

                # By default, compiled code allows only one backward pass. Training makes one for each term.
                stack.enter_context(config.patch(donated_buffer=False))
            _active.append(plugin)
            stack.callback(_active.pop)
        yield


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
    owner = next((other.name for other in _active if name in other.parts[kind]), "")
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
