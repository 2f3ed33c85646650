"""Run a training step and a prediction on fake CUDA tensors, and print the recorded calls.

    python -m tests.fake_cuda

Fake tensors have a shape, a type, strides and a device, but no values. Unlike `tests.stand_in`, they take the
code paths for `cuda` and CUDA's autocast rules, at full size. Triton's launches are recorded instead of run.
This needs a separate process, because it patches torch to behave as if there were a GPU.
"""

import ctypes
import json
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import torch
from torch import Tensor
from torch._subclasses.fake_tensor import FakeTensorMode
from torch.autograd.function import BackwardCFunction
from torch.autograd.graph import get_gradient_edge
from torch.utils._python_dispatch import TorchDispatchMode

from semraft.config import RunConfig, changed
from semraft.config.recipes import RECIPES
from semraft.models import correlation, memory
from semraft.models.raft import raft_large
from semraft.ops.kernels.backends import autocast
from semraft.ops.kernels.gpu import correlation_triton
from semraft.sample import FlowBatch
from semraft.training.state import initial_state
from semraft.training.step import training_step

CUDA = torch.device("cuda", 0)
FREE_BYTES = 14 << 30
"""The free memory of a 16 GB card."""
seen: Counter[str] = Counter()


def pretend_cuda() -> None:
    """Make torch accept tensors on `cuda`, also in a build without CUDA."""
    library = next(Path(torch.__file__).parent.glob("lib/libc10.so"))
    registry = "_ZN3c104impl26device_guard_impl_registryE"  # c10::impl::device_guard_impl_registry
    guards = (ctypes.c_void_p * 15).in_dll(ctypes.CDLL(str(library)), registry)
    cuda, meta = 1, 14  # Values of c10::DeviceType.
    guards[cuda] = guards[meta]  # The meta device's guard does nothing.
    torch.cuda.amp.common.amp_definitely_not_available = lambda: False
    torch.cuda.is_bf16_supported = lambda *_, **__: True
    torch.nn.Module.to = move_module
    torch.autograd.grad, torch.autograd.backward = grad, backward
    memory.free_bytes = lambda device: FREE_BYTES
    correlation.kernels_work = lambda *_: True  # The kernels' self-test needs values.
    correlation_triton.launch = record_launch


def move_module(module: torch.nn.Module, device: torch.device) -> torch.nn.Module:
    """Replace `Module.to`, which cannot swap fake tensors."""
    for part in module.modules():
        for name, parameter in list(part.named_parameters(recurse=False)):
            setattr(part, name, torch.nn.Parameter(parameter.detach().to(device), parameter.requires_grad))
        for name, buffer in list(part.named_buffers(recurse=False)):
            setattr(part, name, buffer.to(device))
    return module


def record_launch(kernel: Any, _: Any, *arguments: Any) -> None:
    for argument in arguments:
        for tensor in argument if isinstance(argument, tuple) else (argument,):
            if isinstance(tensor, Tensor):
                assert (tensor.device, tensor.dtype, tensor.is_contiguous()) == (CUDA, torch.float32, True)
    seen[kernel.fn.__name__] += 1


class LikeCuda(TorchDispatchMode):
    """Returns 0 for every read of a value, and applies the checks of CUDA's fused optimizer."""

    allows_kernels = True

    def __torch_dispatch__(self, operation: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        name = operation._schema.name.removeprefix("aten::")
        if name == "_local_scalar_dense":
            return 0.0 if args[0].is_floating_point() else 0
        if name == "convolution":
            seen[f"convolution {args[0].dtype}"] += 1
        if name == "_fused_adamw_":
            seen[name] += 1
            for tensors in zip(*args[:4], strict=True):
                assert len({(tensor.device, tensor.dtype, tensor.stride()) for tensor in tensors}) == 1
        return operation(*args, **(kwargs or {}))


@torch.no_grad()
def propagate(output: Tensor) -> dict[Any, Tensor]:
    """Return the gradient of every leaf's node. torch's own engine needs CUDA streams."""
    root = get_gradient_edge(output)
    waiting, stack = Counter(), [root.node]
    while stack:
        for following, _ in stack.pop().next_functions:
            if following is not None:
                waiting[following] += 1
                stack += [following] if waiting[following] == 1 else []
    arrived, ready, leaves = {root.node: {root.output_nr: torch.ones_like(output)}}, [root.node], {}
    while ready:
        node = ready.pop()
        gradients = arrived.pop(node, {})
        if hasattr(node, "variable"):
            leaves |= {node: gradients[0]} if gradients else {}
            continue
        inputs = [gradients.get(place) for place in range(len(node._input_metadata))]
        results = node.apply(*inputs) if isinstance(node, BackwardCFunction) else node(*inputs)
        results = results if isinstance(results, tuple) else (results,)
        if isinstance(node, BackwardCFunction):  # It also returns entries for non-tensor arguments.
            results = [result for result, need in zip(results, node.needs_input_grad, strict=True) if need]
            edges = [edge for edge in node.next_functions if edge[0] is not None]
        else:
            edges = node.next_functions
        for (following, place), result in zip(edges, results, strict=True):
            if following is None:
                continue
            if result is not None:
                expected, sums = following._input_metadata[place], arrived.setdefault(following, {})
                result = result.sum_to_size(expected.shape).to(expected.dtype)
                sums[place] = sums[place] + result if place in sums else result
            waiting[following] -= 1
            ready += [] if waiting[following] else [following]
    return leaves


def grad(output: Tensor, inputs: Sequence[Tensor], **_: Any) -> tuple[Tensor | None, ...]:
    found = {id(node.variable): gradient for node, gradient in propagate(output).items()}
    return tuple(found.get(id(tensor)) for tensor in inputs)


def backward(output: Tensor) -> None:
    for node, gradient in propagate(output).items():
        node.variable.grad = torch.empty_like(node.variable).copy_(gradient)


def train_one_step(config: RunConfig) -> dict[str, Any]:
    size, samples = config.data.crop, config.optim.batch

    def field(*channels: int, dtype: torch.dtype = torch.float32) -> Tensor:
        return torch.empty(samples, *channels, *size, dtype=dtype, device=CUDA)

    batch = FlowBatch(
        ids=tuple(map(str, range(samples))),
        image1=field(3),
        image2=field(3),
        flow=field(2),
        valid=field(dtype=torch.bool),
        labels1=field(dtype=torch.int64),
        labels2=field(dtype=torch.int64),
    )
    state = initial_state(config, CUDA)
    result = training_step(state, batch, config)
    gradients = [parameter.grad for parameter in state.model.parameters()]
    return summary([result.prediction.flow, result.losses.total, *gradients])


def predict_1080p() -> dict[str, Any]:
    image = torch.empty(1, 3, 1080, 1920, device=CUDA)
    model = raft_large().to(CUDA).eval()
    with torch.no_grad(), autocast(CUDA, "bfloat16"):
        flow = model(image, image, 2, keep="last").flow
    assert flow.shape == (1, 2, 1080, 1920)
    return summary([flow])


def summary(results: list[Tensor]) -> dict[str, Any]:
    found = {"results": sorted({f"{tensor.device} {tensor.dtype}" for tensor in results}), **seen}
    seen.clear()
    return found


def main() -> None:
    pretend_cuda()
    recipe = changed(RECIPES["viper-v1"].config, num_updates=2)
    with FakeTensorMode(allow_non_fake_inputs=True), LikeCuda():
        found = {
            "bfloat16": train_one_step(changed(recipe, precision="bfloat16", loss={"share_cap": 0.5})),
            "float16": train_one_step(changed(recipe, precision="float16")),
            "prediction": predict_1080p(),
        }
    print(json.dumps(found))


if __name__ == "__main__":
    main()
