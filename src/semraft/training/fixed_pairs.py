"""The training error of a run, which every validation measures on the same few training pairs.

The errors of the batches cannot show whether a run gets worse, because they depend mostly on their pairs.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from itertools import islice
from statistics import fmean

import numpy as np
import torch

from semraft.config import AugmentConfig, RunConfig
from semraft.data.loader import training_sample
from semraft.models.network import FlowNetwork
from semraft.models.running.network import PairInput, run_batch
from semraft.runs.scores import EPE, zero_flow_name
from semraft.sample import DamagedFile, FlowDataset, FlowSample
from semraft.storage.user_code import PluginError

PAIRS = 16
MAX_TRIED = 4 * PAIRS
"""The number of samples among which the pairs are sought, because some samples lack ground truth."""


@dataclass(kw_only=True, eq=False)
class FixedPairs:
    """The first training samples of a run that have ground truth, cropped but not augmented."""

    config: RunConfig
    datasets: Sequence[FlowDataset]
    weights: Sequence[float]
    seed: int
    _samples: list[FlowSample] | None = field(default=None, init=False)

    def score(self, model: FlowNetwork) -> dict[str, float]:
        """Return the network's EPE and share within 1 px, and zero flow's EPE, or nothing without pairs."""
        if self._samples is None:
            try:
                self._samples = self._read()
            except DamagedFile, PluginError, OSError:  # The loader reports the file when it reads it.
                return {}
        if not self._samples:
            return {}
        errors_px = [_errors_px(self._predict(model, sample), sample) for sample in self._samples]
        by_pair = {
            EPE: errors_px,
            "1px": [errors < 1 for errors in errors_px],
            zero_flow_name(EPE): [_errors_px(0.0, sample) for sample in self._samples],
        }
        return {name: fmean(pair.mean(dtype=np.float64) for pair in pairs) for name, pairs in by_pair.items()}

    def _read(self) -> list[FlowSample]:
        config = self.config
        if config.model.has_frozen_flow:
            return []
        data = replace(config.data, augment=AugmentConfig(enabled=False), augment_by_dataset=())
        numbers = range(min(MAX_TRIED, config.optim.cycles[0].end * config.optim.batch))
        drawn = (training_sample(n, self.seed, self.datasets, self.weights, data).sample for n in numbers)
        trusted = (_without_fast_pixels(sample, config.loss.max_flow_px) for sample in drawn)
        return list(islice((sample for sample in trusted if sample.valid.any()), PAIRS))

    def _predict(self, model: FlowNetwork, sample: FlowSample) -> np.ndarray:
        config = self.config
        assert config.precision != "auto"
        prediction = run_batch(
            model,
            [PairInput(sample.image1, sample.image2, sample.labels1, sample.labels2)],
            config.num_updates,
            precision=config.precision,
            keep="last",
            top_padding="half",
            start="zero",
            outputs=(),
        )
        return prediction.flow[0].permute(1, 2, 0).to("cpu", torch.float32).numpy()


def _without_fast_pixels(sample: FlowSample, max_flow_px: float) -> FlowSample:
    """Keep only the ground truth that the flow loss uses."""
    return replace(sample, valid=sample.valid & (max_flow_px > np.hypot(*sample.flow.T).T))


def _errors_px(flow: np.ndarray | float, sample: FlowSample) -> np.ndarray:
    return np.asarray(np.hypot(*(flow - sample.flow)[sample.valid].T))
