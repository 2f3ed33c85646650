"""The settings under which several networks are compared."""

from collections.abc import Mapping
from dataclasses import replace

from semraft.models.network import FlowNetwork
from semraft.models.running.settings import Settings
from semraft.system.notices import option

PLAIN_SETTINGS = {"start": "zero", "finish": "none", "precision": "float32", "network_pixels": None}


def equalize(
    networks: Mapping[str, FlowNetwork], settings: Mapping[str, Settings], keeps_iterations: bool = False
) -> tuple[dict[str, Settings], str]:
    """Give networks the same settings where their stored ones differ, so that only the weights differ.

    A differing start becomes zero, a differing finish none, a differing precision float32, and a differing
    working size the full size. Networks of one architecture get the fewest iterations among them, because the
    flow may drift in more iterations than it was validated with. An option that the user gave is the same for
    all, and is kept. With `keeps_iterations`, so are the stored iterations, in which variants may differ.

    Returns:
        The settings of each network, and the changed settings as options, or "" if none were changed.
    """
    common, changes = dict(settings), []
    for field, plain in PLAIN_SETTINGS.items():
        if len({getattr(setup, field) for setup in common.values()}) > 1:
            common = {name: replace(setup, **{field: plain}) for name, setup in common.items()}  # type: ignore[arg-type]
            if plain or any(setup.finish == "rigid" for setup in common.values()):
                changes.append(option(field, plain) if plain else "images of the full size")
    for arch in () if keeps_iterations else dict.fromkeys(network.arch for network in networks.values()):
        counts = {name: common[name].num_updates for name in networks if networks[name].arch == arch}
        fewest = min(counts.values())
        if fewest < max(counts.values()):
            common |= {name: replace(common[name], num_updates=fewest) for name in counts}
            changes.append(f"{option('num_updates', fewest)} for the architecture {arch}")
    if changes or not all(setup.short_pass for setup in common.values()):
        common = {name: replace(setup, short_pass=False) for name, setup in common.items()}
    return common, ", ".join(changes)
