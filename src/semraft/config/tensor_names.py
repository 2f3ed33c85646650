"""The names that other projects give to the tensors of the built-in networks."""

from typing import Literal, NamedTuple

Layout = Literal["semraft", "princeton", "torchvision"]
"""The project whose tensor names a file has. Both RAFT and SEA-RAFT are from Princeton."""


class TensorNames(NamedTuple):
    """The rules that turn semraft's name of a tensor into its name in another layout."""

    renames: tuple[tuple[str, str], ...]
    """Fragments of semraft's names and their replacements, which are applied in this order."""
    shortcut_norm: str = ""
    """The second name of the batch norm `downsample.1.`, if the project registers that module twice."""
    prefix: str = ""
    """What the project expects before each name in a file."""


RENAMES = (
    # semraft, princeton, torchvision.
    ("feature_encoder.", "fnet.", "feature_encoder."),
    ("context_encoder.", "cnet.", "context_encoder."),
    ("stem.", "conv1.", "convnormrelu.0."),
    ("stem_norm.", "norm1.", "convnormrelu.1."),
    ("stages.0.", "layer1.", "layer1."),
    ("stages.1.", "layer2.", "layer2."),
    ("stages.2.", "layer3.", "layer3."),
    (".conv1.", ".conv1.", ".convnormrelu1.0."),
    (".conv2.", ".conv2.", ".convnormrelu2.0."),
    (".conv3.", ".conv3.", ".convnormrelu3.0."),
    (".norm1.", ".norm1.", ".convnormrelu1.1."),
    (".norm2.", ".norm2.", ".convnormrelu2.1."),
    ("shortcut.", "downsample.", "downsample."),
    ("project.", "conv2.", "conv."),
    ("motion_encoder.correlation.0.", "encoder.convc1.", "motion_encoder.convcorr1.0."),
    ("motion_encoder.correlation.2.", "encoder.convc2.", "motion_encoder.convcorr2.0."),
    ("motion_encoder.flow.0.", "encoder.convf1.", "motion_encoder.convflow1.0."),
    ("motion_encoder.flow.2.", "encoder.convf2.", "motion_encoder.convflow2.0."),
    ("motion_encoder.merge.", "encoder.conv.", "motion_encoder.conv.0."),
    ("recurrent_units.0.update_gate.", "gru.convz1.", "recurrent_block.convgru1.convz."),
    ("recurrent_units.0.reset_gate.", "gru.convr1.", "recurrent_block.convgru1.convr."),
    ("recurrent_units.0.candidate.", "gru.convq1.", "recurrent_block.convgru1.convq."),
    ("recurrent_units.1.update_gate.", "gru.convz2.", "recurrent_block.convgru2.convz."),
    ("recurrent_units.1.reset_gate.", "gru.convr2.", "recurrent_block.convgru2.convr."),
    ("recurrent_units.1.candidate.", "gru.convq2.", "recurrent_block.convgru2.convq."),
    ("flow_head.0.", "flow_head.conv1.", "flow_head.conv1."),
    ("flow_head.2.", "flow_head.conv2.", "flow_head.conv2."),
    ("mask_head.layers.0.", "update_block.mask.0.", "mask_predictor.convrelu.0."),
    ("mask_head.layers.2.", "update_block.mask.2.", "mask_predictor.conv."),
)
"""Fragments of semraft's tensor names and their equivalents in the public layouts, replaced in this order."""

TORCHVISION = TensorNames(tuple((ours, theirs) for ours, _, theirs in RENAMES))
# The RAFT repository saves and loads the weights of a DataParallel wrapper.
RAFT_LARGE = TensorNames(tuple((ours, theirs) for ours, theirs, _ in RENAMES), "norm3.", "module.")
# Its single GRU is not numbered.
RAFT_SMALL = RAFT_LARGE._replace(
    renames=(*RAFT_LARGE.renames, *((f"gru.conv{gate}1.", f"gru.conv{gate}.") for gate in "zrq"))
)
SEA_RAFT = TensorNames(
    (
        ("encoder.project.", "encoder.final_conv."),
        ("mask_head.layers.", "upsample_weight."),
        *(rename for rename in RAFT_LARGE.renames if not rename[0].startswith("flow_head.")),
        (".norm1.", ".bn1."),
        (".norm2.", ".bn2."),
        ("initial_state.", "init_conv."),
        (".blocks.", ".refine."),
        (".depthwise.", ".dwconv."),
        (".expand.", ".pwconv1."),
        (".contract.", ".pwconv2."),
        (".scale", ".gamma"),
        (".to_hidden.", ".final."),
    ),
    "bn3.",
)
