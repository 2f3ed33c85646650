"""The second network of `predict --against`, which predicts the same pairs for a comparison."""

from pathlib import Path
from typing import NamedTuple

import numpy as np

from semraft.inference.job_options import JobOptions
from semraft.inference.requests import Request
from semraft.inference.writers.class_comparison import compare_classes
from semraft.inference.writers.comparison import Comparison
from semraft.models.network import FlowNetwork
from semraft.models.running.comparison import equalize
from semraft.models.running.identity import identify_network
from semraft.models.running.network import HeadOutput
from semraft.models.running.segmentation import has_decoder, require_decoder
from semraft.models.running.settings import Settings
from semraft.sample import Estimate
from semraft.storage import shipped
from semraft.storage.digests import digest
from semraft.system.notices import option


class Against(NamedTuple):
    """A second network, and how it is run and shown."""

    network: FlowNetwork
    entries: Request
    """The digest of its weights and of the user's code in it, for the description of a job."""
    captions: tuple[str, str]
    """The names of the first and the second network in the images."""
    outputs: tuple[HeadOutput, ...]
    """The outputs of its heads that are compared."""
    settings: tuple[Settings, Settings]
    """The settings of the first and the second network."""

    def compare(self, first: Estimate, second: Estimate) -> Comparison:
        """Compare the results of the two networks for a pair."""
        difference_px = np.linalg.norm(first.flows[-1] - second.flows[-1], axis=2)
        decoded = compare_classes(first, second) if "labels" in self.outputs else None
        return Comparison(second.flows[-1], difference_px, self.captions, decoded)


def prepare_against(network: FlowNetwork, other: FlowNetwork, options: JobOptions) -> Against:
    """Describe the second network, and give both networks one precision."""
    networks = {"first": network, "second": other}
    stored = {name: options.resolve_flow(model) for name, model in networks.items()}
    first, second = equalize(networks, stored, keeps_iterations=True)[0].values()
    captions = name_networks(network.source, other.source)
    identity = identify_network(other)
    stated = {name: getattr(second, name) for name in ("finish", "start", "num_updates", "precision")}
    entries = {"against": digest(identity.weights, identity.own_code, identity.user_parts, stated)}
    outputs = _choose_outputs(network, other, options)
    return Against(other, entries, (f"A: {captions[0]}", f"B: {captions[1]}"), outputs, (first, second))


def _choose_outputs(network: FlowNetwork, other: FlowNetwork, options: JobOptions) -> tuple[HeadOutput, ...]:
    """Compare the classes if both networks have a decoder."""
    if "against-labels" in options.formats:
        for model in (network, other):
            require_decoder(model, option("formats", "against-labels"))
    return ("labels",) if has_decoder(network) and has_decoder(other) else ()


def name_networks(*sources: str) -> list[str]:
    """Return the shortest ends of the paths of weights that distinguish them."""
    names = ["included weights" if source == shipped.DEFAULT else source or "network" for source in sources]
    paths = [[part for part in Path(name).parts if part != "checkpoints"] for name in names]
    for length in range(1, max(map(len, paths)) + 1):
        ends = [str(Path(*parts[-length:])) for parts in paths]
        if len(set(ends)) == len(set(names)):
            return ends
    return names
