"""An estimate of the memory that a run needs on a CPU, from its configuration and its validation frames."""

import math
from contextlib import suppress

from semraft import runtime
from semraft.config import DataConfig, RunConfig
from semraft.config.architectures import ARCHITECTURES
from semraft.config.data import MADE
from semraft.models.correlation import CHEAPER_ON_DEMAND_CELLS
from semraft.models.encoder import STRIDE
from semraft.plugins.registry import use_plugins
from semraft.studies.study import Study
from semraft.system.shared_state import recorded_warnings
from semraft.training.run_data import validation_data

PROCESS_BYTES = 700_000_000
"""The memory of the libraries, the kernels, the network and its optimizer."""
BACKBONE_BYTES = 1_000_000_000
"""An allowance for a decoder's pretrained backbone."""
RECOMPUTED_FRAC = 0.5
"""The fraction of the encoders' activations that exists at once while they are recomputed."""
ITERATION_BYTES_PX = 60
"""What an iteration stores even if everything is recomputed: its flow, its state and its loss."""
PLAIN_FACTOR = 3
"""How many times as much an iteration occupies with plain kernels, which store every intermediate result."""
HEAD_BYTES_PX = 1000
"""The activations, the logits and the loss of a head."""
VALIDATION_BYTES_PX = 600
"""The memory of a prediction and its scores, without a correlation volume."""


def estimate_run_bytes(study: Study) -> float:
    """Return the peak memory of a study's largest run in float32, without its loader workers."""
    configs = study.used_variants.values()
    with use_plugins(study.plugins):
        frame_pixels = {data: _validation_pixels(data) for data in {config.data for config in configs}}
    # The process keeps much of a step's memory during a validation, so the two add up.
    return max(
        PROCESS_BYTES
        + (BACKBONE_BYTES if config.model.backbone else 0)
        + _step_bytes(config, study.arch_of(name))
        + _validation_bytes(config, frame_pixels[config.data])
        for name, config in study.used_variants.items()
    )


def estimate_loader_bytes(study: Study, cores: int) -> int:
    """Return the memory of the loader workers of a run that has this many cores."""
    automatic = runtime.cpu_loader_workers(cores)
    requested = (config.data.workers for config in study.variants.values())
    return runtime.WORKER_BYTES * max(automatic if count == "auto" else count for count in requested)


def _step_bytes(config: RunConfig, arch: str) -> float:
    """Return the peak memory of a training step. An unknown network counts as RAFT large."""
    kept_bytes_px = ARCHITECTURES.get(arch, ARCHITECTURES["large"]).kept_bytes_px
    recompute = "everything" if config.model.has_frozen_flow else config.model.recompute
    if recompute == "auto":
        recompute = "ends" if arch in ARCHITECTURES else "nothing"
    once, per_iteration = (0, ITERATION_BYTES_PX) if recompute == "everything" else kept_bytes_px[recompute]
    if config.kernels == "plain" and recompute != "everything":
        per_iteration *= PLAIN_FACTOR
    bytes_px: float = once + config.num_updates * per_iteration + len(config.model.heads) * HEAD_BYTES_PX
    if recompute != "nothing":
        bytes_px += RECOMPUTED_FRAC * kept_bytes_px["nothing"][0]
    pixels = math.prod(config.data.crop)
    pair_bytes = pixels * bytes_px
    prefers_volume = pixels / STRIDE**2 <= CHEAPER_ON_DEMAND_CELLS["training"] * config.num_updates
    if _requires_volume(config) or (config.model.correlation == "auto" and prefers_volume):
        pair_bytes += 2 * _volume_bytes(pixels)  # It has a gradient of the same size.
    return min(config.optim.micro_batch or config.optim.batch, config.optim.batch) * pair_bytes


def _validation_bytes(config: RunConfig, pixels: int) -> float:
    return pixels * VALIDATION_BYTES_PX + (_volume_bytes(pixels) if _requires_volume(config) else 0)


def _requires_volume(config: RunConfig) -> bool:
    return config.kernels == "plain" or config.model.correlation == "all-pairs"


def _volume_bytes(pixels: int) -> float:
    """Return the size of a pair's correlation volume with all its levels, in float32."""
    return 4 * (pixels / STRIDE**2) ** 2 * 4 / 3


def _validation_pixels(data: DataConfig) -> int:
    """Return the size of the largest frame among the crop and the first pair of each validation set."""
    sizes = [math.prod(data.crop)]
    # The checks of the study and its runs report what is wrong with the data.
    with suppress(ValueError, OSError), recorded_warnings():
        for dataset, draw in validation_data(data)[0].values():
            if dataset.name in MADE:  # Rendering a scene would load its kernels.
                sizes.append(math.prod(getattr(data, dataset.name).size))
            else:
                sizes += [math.prod(dataset[index].image1.shape[:2]) for index in draw[:1]]
    return max(sizes)
