"""The check that the loss of a decoder can change the flow."""

from semraft.config import DECODERS, RunConfig
from semraft.losses.auxiliary_term import DECODED
from semraft.losses.shares import gradients_of
from semraft.losses.terms import TERMS
from semraft.models.custom import CustomNetwork
from semraft.models.freezing import trace_gradients
from semraft.models.network import FlowNetwork
from semraft.sample import required
from semraft.system.notices import option
from semraft.training.head_training import supervised_heads


def describe_separate_decoder(config: RunConfig, model: FlowNetwork) -> str:
    """Explain why a trained decoder cannot change a trained flow, or return an empty string if it can."""
    terms = [(TERMS[chosen.name], chosen) for chosen in config.loss.terms if chosen.weight or chosen.share]
    flow_reads_classes = config.model.conditioning == "decoder" or any(
        not term.trains_only_features(chosen) and not set(DECODED).isdisjoint(term.needed_heads(chosen))
        for term, chosen in terms
    )
    if config.model.has_frozen_flow or flow_reads_classes or supervised_heads(config).isdisjoint(DECODERS):
        return ""
    problem = f"the decoder's loss cannot change the flow of network {model.arch!r}"
    if isinstance(model, CustomNetwork) and hasattr(model.decoder, "encoder"):
        return f"{problem}, because the decoder has a separate encoder: {model.suggest_layers()}"
    if (isinstance(model, CustomNetwork) or config.model.freeze) and not _shares_weights(config, model):
        return (
            f"{problem}, because no trained weight serves both: give the decoder features that the flow "
            f"depends on, and that are neither detached nor in {option('model.freeze')}"
        )
    return ""


def _shares_weights(config: RunConfig, model: FlowNetwork) -> bool:
    """Return whether a trained parameter lies in the graphs of both the flow and the classes."""
    trained = [parameter for parameter in model.parameters() if parameter.requires_grad]
    prediction = trace_gradients(model, config.data.crop)
    gradients = (
        gradients_of(output.sum(), trained)
        for output in (prediction.flow, required(prediction.segmentation1))
    )
    return any(
        of_flow is not None and of_classes is not None for of_flow, of_classes in zip(*gradients, strict=True)
    )
