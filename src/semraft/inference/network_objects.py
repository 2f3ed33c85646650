"""The source of objects that `--objects` names beside a network, which may be its own decoder."""

from pathlib import Path

from semraft.config.label_models import ObjectOptions
from semraft.data.objects.files.matching import InputFrames
from semraft.inference.objects.decoder_objects import DecoderSource
from semraft.inference.objects.sources import ObjectSource, open_objects
from semraft.models.network import FlowNetwork, reference_tensor
from semraft.models.running.segmentation import has_decoder
from semraft.models.running.settings import Settings


def names_decoder(objects: str, *networks: FlowNetwork) -> bool:
    """Return whether a value of `--objects` means the decoder. Without one, it may name a folder."""
    return objects == "decoder" and (any(map(has_decoder, networks)) or not Path(objects).exists())


def open_network_objects(
    network: FlowNetwork,
    settings: Settings,
    objects: str,
    frames: InputFrames | None,
    options: ObjectOptions,
    in_drive: bool = False,
) -> ObjectSource:
    """Open "decoder", or any source of `open_objects` on the network's device."""
    if names_decoder(objects, network):
        return DecoderSource(network, settings, options)
    return open_objects(objects, frames, options, reference_tensor(network).device, in_drive)
