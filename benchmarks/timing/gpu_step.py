"""Time the original study's training step on a GPU, in turn with torchvision's fastest way.

    python -m benchmarks.timing.gpu_step [--weights FILE] [--ways fast eager torchvision]

The step is that of `viper-v1`: RAFT large, 6 pairs of 288 x 960 pixels, 12 iterations, V1, clipping and
AdamW, on a batch in the GPU's memory. semraft's step includes its statistics. torchvision's network is in
channels_last, uses TF32 and bfloat16, and is compiled with its losses into CUDA graphs, which takes minutes.
"""

import argparse
import statistics
import time
from collections.abc import Callable

import torch
from benchmarks.tools.torchvision_here import torchvision
from torch import Tensor

from semraft.config import RunConfig, WorldConfig, changed
from semraft.config.recipes import RECIPES
from semraft.data.loader import training_batches
from semraft.sample import FlowBatch, required
from semraft.training import run_data
from semraft.training.fast_step import FastStep
from semraft.training.plan import plan_steps
from semraft.training.state import initial_state, resolve_config
from semraft.training.step import training_step

GPU = torch.device("cuda", 0)
WAYS = ("fast", "eager", "torchvision")
"""The fast step comes first, because its compilation discards all earlier ones."""
WARM_UP_STEPS, ROUNDS, STEPS = 4, 5, 10


def semraft_step(config: RunConfig, batch: FlowBatch) -> Callable[[], object]:
    state = initial_state(config, GPU)
    plan = state.plan = plan_steps(state, config, GPU, config.optim.steps)
    fast_step = FastStep(form=plan["form"], loss=config.loss)
    training_step(state, batch, config, fast_step=fast_step)
    if fast_step.form != plan["form"]:
        raise SystemExit(f"the step is {fast_step.form} instead of {plan['form']}")
    return lambda: training_step(state, batch, config, fast_step=fast_step)


def torchvision_step(config: RunConfig, batch: FlowBatch) -> Callable[[], object]:
    network = torchvision.models.optical_flow.raft_large().to(GPU, memory_format=torch.channels_last).eval()
    optimizer = torch.optim.AdamW(network.parameters(), 1e-6, fused=True, capturable=True)
    labels = required(batch.labels1).byte()
    valid = batch.valid.float()

    def compute_loss(flows: list[Tensor]) -> Tensor:
        loss = valid.new_zeros(())
        for flow in flows:
            inner, segment = flow[..., 1:, 1:], labels[:, 1:, 1:]
            across = (inner - flow[..., 1:, :-1]).abs().sum(1) * (segment == labels[:, 1:, :-1])
            down = (inner - flow[..., :-1, 1:]).abs().sum(1) * (segment == labels[:, :-1, 1:])
            error = (flow - batch.flow).abs().sum(1) * valid
            loss = config.loss.gamma * loss + error.mean() + ((across + down) * valid[:, 1:, 1:]).mean()
        return loss

    forward, loss_of = (
        torch.compile(part, dynamic=False, mode="reduce-overhead") for part in (network, compute_loss)
    )

    def step() -> None:
        torch.backends.cuda.matmul.allow_tf32 = True
        optimizer.zero_grad(set_to_none=True)
        with torch.autocast("cuda", torch.bfloat16):
            flows = forward(batch.image1 / 127.5 - 1, batch.image2 / 127.5 - 1)
        loss_of(flows).backward()
        torch.nn.utils.clip_grad_norm_(network.parameters(), config.optim.clip_norm)
        optimizer.step()
        torch.backends.cuda.matmul.allow_tf32 = False

    return step


def time_s(step: Callable[[], object], count: int) -> float:
    torch.cuda.synchronize()
    started_s = time.perf_counter()
    for _ in range(count):
        step()
    torch.cuda.synchronize()
    return time.perf_counter() - started_s


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--weights", default="", help="weights of RAFT large; random ones by default")
    parser.add_argument("--ways", nargs="+", choices=WAYS, default=WAYS)
    asked = parser.parse_args()
    torch.backends.cudnn.benchmark = True
    recipe = RECIPES["viper-v1"].config
    world = WorldConfig(size=recipe.data.crop, scenes=8)
    data = {"train": "world", "validation": (), "workers": 0, "world": world}
    model = {"arch": "large", "weights": asked.weights, "batch_norm": "freeze"}
    config = resolve_config(changed(recipe, data=data, model=model), GPU)
    batches = training_batches(*run_data.training_data(config.data), config.data, 0, config.optim, device=GPU)
    batch = next(batches).batch
    steps, starts = {}, {}
    for way in (way for way in WAYS if way in asked.ways):
        torch.cuda.reset_peak_memory_stats()
        held_bytes = torch.cuda.memory_allocated()
        started_s = time.perf_counter()
        make_step = torchvision_step if way == "torchvision" else semraft_step
        steps[way] = make_step(changed(config, compile="always" if way == "fast" else "never"), batch)
        time_s(steps[way], WARM_UP_STEPS)
        peak_gb = (torch.cuda.max_memory_allocated() - held_bytes) / 1e9
        starts[way] = f"{time.perf_counter() - started_s:.0f} | {peak_gb:.1f}"
    rounds = [{way: 1000 * time_s(step, STEPS) / STEPS for way, step in steps.items()} for _ in range(ROUNDS)]
    print(f"{torch.cuda.get_device_name()}, torch {torch.__version__}, {config.precision}")
    print("| way | ms per step | range | start, s | peak GB |\n| --- | --- | --- | --- | --- |")
    for way, start in starts.items():
        times_ms = [times[way] for times in rounds]
        spread = f"{min(times_ms):.1f} to {max(times_ms):.1f}"
        print(f"| {way} | {statistics.median(times_ms):.1f} | {spread} | {start} |")


if __name__ == "__main__":
    main()
