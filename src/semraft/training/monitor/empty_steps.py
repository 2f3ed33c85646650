"""The count of steps that have nothing to learn from, which ends a run that would waste its time."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property

from torch import Tensor

from semraft.config import RunConfig
from semraft.distributed import TrainingFailed
from semraft.sample import FlowDataset
from semraft.system.notices import option

MAX_IDLE_STEPS = 100
"""Number of consecutive zero-gradient steps that stops a run. A few are normal with sparse ground truth."""
COUNTED_STEPS = 1000
"""The first steps of a run, in which the batches without ground truth are counted."""
MIN_STEPS_TO_STOP = 20
MIN_STEPS_TO_WARN = 4


@dataclass
class EmptySteps:
    """Counts the steps of a session. All processes get the same values, and so they stop together."""

    config: RunConfig
    datasets: Sequence[FlowDataset]
    idle: int = 0
    """The latest consecutive steps with a zero gradient."""
    counted: int = 0
    without_truth: int = 0

    def add(self, step: int, logged: Mapping[str, Tensor]) -> None:
        """Count a step. Raise TrainingFailed if no batch has a signal, or clearly most lack ground truth."""
        config = self.config
        is_idle = not logged["gradient_norm"]
        self.idle = self.idle + 1 if is_idle else 0
        if self.idle >= min(MAX_IDLE_STEPS, config.optim.steps - config.start_step):
            problem = f"the gradient of {self.idle} steps up to step {step} is 0"
            raise TrainingFailed(f"there is no training signal: {problem}. {self._advice()}")
        data = config.data
        hides_truth = data.truth_frac < 1 or data.no_truth_in or data.pictures_only
        if hides_truth or config.model.has_frozen_flow or step > config.start_step + COUNTED_STEPS:
            return
        self.counted += 1
        if not logged["flow_loss"].any() and (is_idle or not self._is_meant_to_lack_truth):
            self.without_truth += 1
        # The margin is three standard deviations of the count if half of the batches are empty.
        is_clear = self.without_truth > self.counted / 2 + 1.5 * math.sqrt(self.counted)
        if is_clear and self.counted >= MIN_STEPS_TO_STOP:
            raise TrainingFailed(f"stopped at step {step}, because {self.describe()}")

    def describe(self) -> str:
        """Return a notice if most batches so far had no ground truth, or else an empty string."""
        if self.without_truth <= self.counted / 2 or self.without_truth < MIN_STEPS_TO_WARN:
            return ""
        return f"{self.without_truth} of {self.counted} batches had no ground truth. {self._advice()}"

    @cached_property
    def _is_meant_to_lack_truth(self) -> bool:
        """Return whether a term asks for pixels without ground truth, or a pair has no file of flow."""
        if any(term.where == "unsupervised" for term in self.config.loss.terms):
            return True
        return any("flow" not in pair.files for dataset in self.datasets for pair in dataset.pairs)

    def _advice(self) -> str:
        if self.config.model.has_frozen_flow:
            return "No pixel has a target for the heads (`semraft data check` counts the usable labels)"
        limit = option("loss.max_flow_px", self.config.loss.max_flow_px)
        return (
            f"Their crops have no pixel with ground-truth flow shorter than {limit} (`semraft data check` "
            f"counts them): choose a larger {option('data.crop')} or {option('optim.batch')}. For frames "
            "without ground truth, use files-frames or files-unsupervised"
        )
