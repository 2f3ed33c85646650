"""The settings of a run as frozen dataclasses, and the named recipes. This package does not import torch."""

from semraft.config.changes import changed as changed
from semraft.config.changes import flat as flat
from semraft.config.changes import with_seed as with_seed
from semraft.config.changes import with_terms as with_terms
from semraft.config.data import AugmentConfig as AugmentConfig
from semraft.config.data import DataConfig as DataConfig
from semraft.config.data import ShapesConfig as ShapesConfig
from semraft.config.data import WorldConfig as WorldConfig
from semraft.config.json_files import load_config as load_config
from semraft.config.json_files import to_json as to_json
from semraft.config.run import DECODERS as DECODERS
from semraft.config.run import HEADS as HEADS
from semraft.config.run import OCCLUSION_HEADS as OCCLUSION_HEADS
from semraft.config.run import Conditioning as Conditioning
from semraft.config.run import CorrelationKind as CorrelationKind
from semraft.config.run import Head as Head
from semraft.config.run import KernelChoice as KernelChoice
from semraft.config.run import LossConfig as LossConfig
from semraft.config.run import ModelConfig as ModelConfig
from semraft.config.run import OptimConfig as OptimConfig
from semraft.config.run import Precision as Precision
from semraft.config.run import Recompute as Recompute
from semraft.config.run import RunConfig as RunConfig
from semraft.config.term import TermConfig as TermConfig
from semraft.config.term import parse_term as parse_term
from semraft.config.term import term_text as term_text
