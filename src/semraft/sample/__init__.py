"""Data types shared by datasets, models and losses: samples, batches and predictions.

Flow is in pixels, from frame 1 to frame 2, on the grid of frame 1. Component 0 points right and component 1
points down. `valid` is always present and bool. Invalid flow is stored as 0 and is never read. Labels use
semraft's common classes, with 255 for ignored pixels. Instance id 0 means no instance.
docs/reference/conventions.md has the details.
"""

from semraft.sample.classes import ClassList as ClassList
from semraft.sample.classes import NamedClass as NamedClass
from semraft.sample.datasets import AnyTable as AnyTable
from semraft.sample.datasets import Choose as Choose
from semraft.sample.datasets import FlowDataset as FlowDataset
from semraft.sample.datasets import FramePart as FramePart
from semraft.sample.datasets import LabelTable as LabelTable
from semraft.sample.datasets import OwnTable as OwnTable
from semraft.sample.datasets import Pair as Pair
from semraft.sample.datasets import Problem as Problem
from semraft.sample.datasets import SourceClass as SourceClass
from semraft.sample.datasets import WrongSize as WrongSize
from semraft.sample.datasets import require_size as require_size
from semraft.sample.datasets import unreadable_is_damaged as unreadable_is_damaged
from semraft.sample.origin import Origin as Origin
from semraft.sample.predictions import Estimate as Estimate
from semraft.sample.predictions import Prediction as Prediction
from semraft.sample.predictions import View as View
from semraft.sample.predictions import Viewed as Viewed
from semraft.sample.predictions import join_predictions as join_predictions
from semraft.sample.samples import IGNORE_LABEL as IGNORE_LABEL
from semraft.sample.samples import MAX_FLOW_PX as MAX_FLOW_PX
from semraft.sample.samples import OPTIONAL_FIELDS as OPTIONAL_FIELDS
from semraft.sample.samples import Flow as Flow
from semraft.sample.samples import FlowBatch as FlowBatch
from semraft.sample.samples import FlowSample as FlowSample
from semraft.sample.samples import Image as Image
from semraft.sample.samples import Labels as Labels
from semraft.sample.samples import Mask as Mask
from semraft.sample.samples import Window as Window
from semraft.sample.samples import required as required
from semraft.sample.samples import spread as spread
from semraft.sample.samples import trusted_pixels as trusted_pixels
from semraft.storage.records import DamagedFile as DamagedFile
