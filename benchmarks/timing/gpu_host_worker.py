"""Time the CPU's work in a run of `viper-v1`, with whichever version of semraft is on the path.

`gpu_host` starts this script with the folder of the data. Each line of the standard input names a method of
`Host` and a number, and the answer is one line of JSON.
"""

import hashlib
import itertools
import json
import os
import sys
import tempfile
import time
from contextlib import ExitStack, redirect_stdout, suppress
from dataclasses import replace
from importlib.util import find_spec
from pathlib import Path
from unittest.mock import patch

import cv2
import numpy as np
import torch

from semraft import runtime
from semraft.config import changed
from semraft.config.recipes import RECIPES
from semraft.data.loader import training_batches, training_sample
from semraft.distributed import StopReason, TrainingFailed
from semraft.evaluation.evaluate import _score
from semraft.losses.gradient_surgery import StepGradients
from semraft.losses.objective import objective
from semraft.sample import Estimate, FlowBatch, Prediction
from semraft.sample.samples import map_fields
from semraft.training import loop, run_data, window_metrics  # Earlier releases know only these paths.
from semraft.training.monitor import gradient_stats, monitor
from semraft.training.monitor.gradient_stats import read_statistics
from semraft.training.session import Session
from semraft.training.step_result import StepResult

STEP_S = 0.125
SCHEDULER = os.open("/proc/thread-self/schedstat", os.O_RDONLY)
ON_THE_DEVICE = {
    monitor: ("batch_statistics", "flow_statistics"),
    gradient_stats: ("refinement_statistics", "floors"),
    window_metrics: ("endpoint_error_sums",),
}
"""The statistics whose arithmetic on pixels a GPU would do."""


def timed(function, *arguments):
    """Return the CPU seconds of a call, and its result."""
    started_s = time.process_time()
    result = function(*arguments)
    return time.process_time() - started_s, result


def digest(parts) -> str:
    return hashlib.sha256(b"".join(parts)).hexdigest()


def config_for(root: Path):
    config = replace(RECIPES["viper-v1"].config, device="cpu", precision="float32")
    data = {"root": f"viper={root}", "validation": ("viper",), "workers": 0}
    return changed(config, data=data, model={"weights": "", "arch": "large", "batch_norm": "freeze"})


def open_as_a_run(config):
    """Open the training pairs twice: as a run trains on them, and as it would score them."""
    (dataset,), _ = run_data.checked_training_data(config)
    if find_spec("semraft.training.decoded_fields") is None:
        return dataset, dataset
    from semraft.training.decoded_fields import for_training, for_validation

    return for_training([dataset], config)[0], for_validation({"val": (dataset, ())}, config)["val"][0]


def corner_of(value):
    """Crop the images and flows of an argument to 16 x 16 pixels."""
    match value:
        case torch.Tensor():
            return value[..., :16, :16].contiguous()
        case list():
            return [corner_of(part) for part in value]
        case FlowBatch():
            return map_fields(value, torch.Tensor, corner_of)
        case Prediction():
            return replace(value, flows=corner_of(value.flows))
        case StepResult():
            return replace(value, prediction=corner_of(value.prediction))
    return value


def only_launching(function):
    """Return a function that issues the same operations, but on so few pixels that they take no time."""
    return lambda *arguments, **options: function(*map(corner_of, arguments), **options)


class WaitingStep:
    """A stand-in for a step on a GPU, which only waits."""

    def __init__(self, prediction: Prediction, steps: int) -> None:
        self.prediction = prediction
        self.steps = steps

    def __call__(self, state, batch, config, separates, own_ending) -> StepResult:
        weights = state.term_weights.at(state.step + 1, config)
        if state.step == 0:
            self.losses = objective(self.prediction, batch, config.loss, weights).detached()
            self.gradient = []
            for parameter in (one for one in state.model.parameters() if one.requires_grad):
                parameter.grad = 1e-4 * torch.randn_like(parameter)
                self.gradient.append(parameter.grad)
        if state.step > self.steps:
            raise TrainingFailed("the measurement is complete")
        gradients = StepGradients(norm=torch.ones(()))
        if separates:
            terms = dict.fromkeys(weights, self.gradient)
            gradients = replace(gradients, flow=self.gradient, terms=terms, loss_scale=torch.ones(()))
        time.sleep(STEP_S)
        state.step += 1
        return StepResult(
            step=state.step,
            prediction=self.prediction,
            losses=self.losses,
            weights=weights,
            log_variances={},
            measured={},
            gradients=gradients,
            ending=StopReason.NONE,
        )


def read_clocks() -> np.ndarray:
    """Return the wall time, and the time for which this thread has computed and has waited for a core."""
    queued_s = int(os.pread(SCHEDULER, 100, 0).split()[1]) / 1e9
    return np.array([time.monotonic(), time.thread_time(), queued_s])


def adding_time(method, spent_s: np.ndarray):
    """Wrap a method that takes a step's result, so that it adds its times to `spent_s`."""

    def call(self, result, batch):
        started_s = read_clocks()
        found = method(self, result, batch)
        if result.step > 1:  # The statistics of the first step compile kernels.
            spent_s[:] += read_clocks() - started_s
        return found

    return call


class Host:
    """The measurements. Most return CPU seconds, and a digest that both versions must share."""

    def __init__(self, folder: Path) -> None:
        config = self.config = config_for(folder / "viper")
        self.trained, self.scored = open_as_a_run(config)
        self.packed, _ = open_as_a_run(config_for(folder / "pack"))
        self.loaded = next(training_batches([self.trained], [1.0], config.data, 0, config.optim))
        torch.manual_seed(0)
        truth = self.loaded.batch.flow
        self.prediction = Prediction(
            flows=[truth + torch.randn_like(truth) for _ in range(config.num_updates)]
        )

    def scoring(self, number: int):
        sample = self.scored[number % len(self.scored)]
        noise = 2 * np.random.default_rng(number).standard_normal(sample.flow.shape, np.float32)
        spent_s, score = timed(_score, (sample, Estimate(flows=[sample.flow + noise])), self.scored)
        return spent_s, digest([repr(score).encode()])

    def reading(self, number: int):
        spent_s, sample = timed(self.scored.__getitem__, number % len(self.scored))
        return spent_s, digest([sample.flow.tobytes(), sample.labels1.tobytes()])

    def files(self, number: int):
        return self._sample(self.trained, number)

    def pack(self, number: int):
        return self._sample(self.packed, number)

    def _sample(self, dataset, number: int):
        spent_s, (sample, _) = timed(training_sample, number, 0, [dataset], [1.0], self.config.data)
        arrays = sample.image1, sample.image2, sample.flow, sample.valid, sample.labels1
        return spent_s, digest(array.tobytes() for array in arrays)

    def statistics(self, _: int):
        """Time the statistics that the CPU computes even with a GPU, per step at the default intervals."""
        batch = self.loaded.batch
        health_s, health = timed(
            read_statistics, {"one": torch.ones(())}, self.prediction, batch, self.config.loss
        )
        log_s, logged = timed(window_metrics.batch_metrics, Prediction(flows=[self.prediction.flow]), batch)
        return health_s / 60 + log_s / self.config.log_every, digest([repr((health, logged)).encode()])

    def between_launches(self, steps: int):
        """Measure `between_steps` without the arithmetic that a GPU would do, and with a GPU's backlog."""
        with ExitStack() as held:
            for module, names in ON_THE_DEVICE.items():
                for name in names:
                    held.enter_context(patch.object(module, name, only_launching(getattr(module, name))))
            if backlog := sys.modules.get("semraft.training.monitor.backlog"):
                held.enter_context(patch.object(backlog, "MAX_STEPS_ON_CPU", backlog.MAX_STEPS_ON_GPU))
            return self.between_steps(steps)

    def between_steps(self, steps: int):
        """Return the times of `read_clocks` that the training thread spends on statistics, per step."""

        def ready_batches(*_):
            yield from itertools.repeat(self.loaded)

        step = WaitingStep(self.prediction, steps)
        spent_s = np.zeros(3)
        with tempfile.TemporaryDirectory() as run, suppress(TrainingFailed), ExitStack() as held:
            for owner, name in (
                (monitor.Monitor, "observe"),
                (Session, "roll_back_if_needed"),
                (Session, "log"),
            ):
                held.enter_context(patch.object(owner, name, adding_time(getattr(owner, name), spent_s)))
            loop.train(self.config, run, open_batches=ready_batches, step=step)
        return (spent_s / steps).tolist()

    def weights(self, steps: int) -> str:
        """Train a tiny network on the recipe's crops, and return a digest of its weights and its metrics."""
        config = replace(self.config, num_updates=2, validation_updates=1, saved_pairs=0, log_every=2)
        config = changed(config, model={"arch": "tiny"}, optim={"steps": steps, "batch": 2})
        with tempfile.TemporaryDirectory() as folder:
            run = loop.train(config, folder)
            tensors = torch.load(run / "checkpoints" / "last.pt", weights_only=True)["model"].values()
            return digest([*(one.numpy().tobytes() for one in tensors), (run / "metrics.jsonl").read_bytes()])


def main() -> None:
    cv2.setNumThreads(0)
    torch.set_num_threads(1)
    runtime.keep_freed_memory()
    host = Host(Path(sys.argv[1]))
    for line in sys.stdin:
        name, number = line.split()
        with redirect_stdout(sys.stderr):
            answer = getattr(host, name)(int(number))
        print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    main()
