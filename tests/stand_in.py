"""Simulate a non-CPU device on machines that have none.

    python -m tests.stand_in

The simulated device's tensors report that device but compute on the CPU. As on a GPU, mixing them with CPU
tensors raises an error, and autocast lowers the precision of the same operations. Lookups use the Numba
kernels, or inside `looking_up_with` the Triton kernels in the much slower interpreter. `tallied` counts the
operations that a device would launch and the synchronizations with it. `Graph` replays operations as a
CUDA graph does. The simulation cannot show speed, CUDA's kernels or memory use.

It runs in a separate process, because torch cannot unregister such a device. Each line of the standard input
is a Python program as a JSON string. The reply is one line with the printed text and the traceback of any
failure.
"""

import io
import json
import os
import sys
import traceback
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext, redirect_stdout
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any, ClassVar

os.environ["TRITON_INTERPRET"] = "1"  # This must be set before Triton is imported.

import torch
from torch import Tensor
from torch.utils._python_dispatch import TorchDispatchMode, _disable_current_modes
from torch.utils._pytree import tree_leaves, tree_map_only
from torch.utils.backend_registration import (
    _DummyBackendModule,
    _setup_privateuseone_for_python_backend,
)

from semraft.cli import main
from semraft.models import correlation
from semraft.ops.kernels.cpu import correlation_numba
from semraft.ops.kernels.gpu import correlation_triton

NAME = "standin"
MATRICES = ("conv2d", "linear", "matmul", "mm", "bmm", "addmm", "baddbmm")
"""Operations that autocast runs in lower precision. Its promotions to float32 on a GPU are not simulated."""
PROMOTED = ("grid_sampler",)
"""Operations that autocast runs in the widest type of their inputs. torchvision's RAFT relies on this."""
CONVOLUTIONS = (torch.ops.aten.convolution.default, torch.ops.aten.convolution_backward.default)
KERNELS = ("look_up", "look_up_backward", "correlate", "correlate_backward")
"""The functions of the lookup kernels."""
COPIES = ("copy_", "_to_copy")
"""The operations that copy data between devices."""
INDEXING = ("index", "index_put", "index_put_", "_index_put_impl_")
"""Indexing operations, for which CUDA accepts indices on the CPU and copies them."""
NO_KERNEL = (
    *("empty", "empty_like", "new_empty", "empty_strided", "new_empty_strided", "_unsafe_view", "lift_fresh"),
)
"""Operations other than views that launch no kernel."""
READS = (
    *("_local_scalar_dense", "equal", "is_nonzero", "nonzero", "masked_select", "_unique2", "unique_dim"),
    *("bincount", "_linalg_check_errors"),
)
"""Operations that synchronize, because the CPU needs a value or the number of elements of the result."""


@dataclass
class Tally:
    """The operations and synchronizations that were recorded on the simulated device."""

    operations: Counter[str] = field(default_factory=Counter)
    """The count of each operation, without views and allocations. Each semraft kernel counts as one."""
    reads: list[str] = field(default_factory=list)
    """The operation and source line of each read that synchronized."""
    uploads: list[str] = field(default_factory=list)
    """Copies from pageable CPU memory to the device, which also synchronize."""
    waits: list[int] = field(default_factory=list)
    """For each wait for an event, the number of operations that were queued behind that event."""

    def count(self, operation: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> None:
        """Record an operation that involves the device."""
        name = operation._schema.name.removeprefix("aten::")
        returned = operation._schema.returns
        alias = returned[0].alias_info if returned else None
        if (alias is None or alias.is_write) and name not in NO_KERNEL:
            self.operations[name] += 1
        leaves = [leaf for leaf in leaves_of(args, kwargs) if isinstance(leaf, Tensor)]
        if name in COPIES:
            source, target = leaves[-1], kwargs.get("device") if name == "_to_copy" else leaves[0].device
            goes_there = torch.device(target or source.device).type == NAME
            if _is_non_blocking(name, args, kwargs):
                return
            if isinstance(source, There) and not goes_there:
                self.reads.append(f"{name} {_line()}")
            elif not isinstance(source, There) and goes_there:
                self.uploads.append(f"{name} {_line()}")
        elif name in READS or (name in INDEXING and any(index.dtype == torch.bool for index in leaves[1:])):
            self.reads.append(f"{name} {_line()}")
        elif name == "where" or name in INDEXING:
            self.uploads += [f"{name} {_line()}" for leaf in leaves if not isinstance(leaf, There)]


TALLIES: list[Tally] = []


@contextmanager
def tallied() -> Iterator[Tally]:
    """Count the operations on the simulated device inside this context."""
    TALLIES.append(Tally())
    try:
        yield TALLIES[-1]
    finally:
        TALLIES.pop()


class Graph:
    """Stands in for `torch.cuda.CUDAGraph`. A replay repeats the recorded calls on the recorded tensors."""

    recording: ClassVar[Graph | None] = None
    refuses_waits: ClassVar[bool] = False

    def __init__(self) -> None:
        self.calls: list[tuple[Callable[..., Any], Any, dict[str, Any], Any]] = []
        self.overwritten: list[tuple[Tensor, Tensor]] = []

    def record(self, call: Callable[..., Any], args: Any, kwargs: dict[str, Any], written: Any = ()) -> Any:
        """Run a call on the CPU for its results' shapes. Values from Python and from the CPU freeze."""

        def pin(tensor: Tensor) -> Tensor:
            return tensor.here.detach() if isinstance(tensor, There) else tensor.clone()

        self.overwritten += [(pin(tensor), pin(tensor).clone()) for tensor in tree_leaves(written)]
        args, kwargs = tree_map_only(Tensor, pin, (args, kwargs))
        found = call(*args, **kwargs)
        self.calls.append((call, args, kwargs, tree_map_only(Tensor, Tensor.detach, found)))
        return found

    def replay(self) -> None:
        with _disable_current_modes(), torch.no_grad():
            for call, args, kwargs, recorded in self.calls:
                for old, new in zip(tree_leaves(recorded), tree_leaves(call(*args, **kwargs)), strict=True):
                    if isinstance(old, Tensor) and old.data_ptr() != new.data_ptr():
                        old.copy_(new)


@contextmanager
def capturing(graph: Graph, capture_error_mode: str) -> Iterator[None]:
    """Stand in for `torch.cuda.graph`. As on a GPU, a capture must not wait, and changes no tensor."""
    Graph.recording, Graph.refuses_waits = graph, True
    try:
        yield
    finally:
        Graph.recording, Graph.refuses_waits = None, False
        with _disable_current_modes():
            for tensor, before in reversed(graph.overwritten):
                tensor.copy_(before)


def set_sync_debug_mode(mode: str) -> None:
    Graph.refuses_waits = {"error": True, "default": False}[mode]


def _written_by(operation: Any, args: Any, kwargs: dict[str, Any]) -> list[Any]:
    """Return the arguments that an operation changes in place."""
    parameters = operation._schema.arguments
    values = kwargs | {parameter.name: value for parameter, value in zip(parameters, args, strict=False)}
    names = [parameter.name for parameter in parameters if parameter.is_write]
    return [values[name] for name in names if values.get(name) is not None]


def _is_non_blocking(name: str, args: tuple[Any, ...], kwargs: dict[str, Any]) -> bool:
    return bool(kwargs.get("non_blocking", name == "copy_" and len(args) > 2 and args[2]))


def _line() -> str:
    """Return the file and line of the innermost stack frame in semraft."""
    own = [frame for frame in traceback.extract_stack() if "/semraft/" in frame.filename]
    return f"{own[-1].filename.split('/semraft/')[-1]}:{own[-1].lineno}" if own else "outside"


class Backend(_DummyBackendModule):
    def get_amp_supported_dtype(self) -> list[torch.dtype]:
        return [torch.bfloat16, torch.float16]


class There(Tensor):
    """A tensor on the simulated device. `here` is the CPU tensor that holds its values."""

    here: Tensor

    @staticmethod
    def __new__(cls, here: Tensor) -> There:
        # A view of a parameter is not an inference tensor, even in inference mode.
        differs = here.is_inference() != torch.is_inference_mode_enabled()
        with torch.inference_mode(here.is_inference()) if differs else nullcontext():
            made: There = Tensor._make_wrapper_subclass(
                cls,
                here.shape,
                strides=here.stride(),
                storage_offset=here.storage_offset(),
                dtype=here.dtype,
                device=torch.device(NAME, 0),
            )
        made.here = here
        return made

    @classmethod
    def __torch_dispatch__(cls, operation: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        return perform(operation, args, kwargs or {})

    def tolist(self) -> Any:
        return self.cpu().tolist()

    def __reduce_ex__(self, protocol: Any) -> Any:
        return self.here.__reduce_ex__(protocol)  # A checkpoint holds plain tensors.


def perform(operation: Any, args: Any, kwargs: dict[str, Any]) -> Any:
    """Run an operation on the CPU, and put the results on the inputs' device or on the requested `device`.

    Raises:
        RuntimeError: The operation mixes tensors of both devices, which a GPU also rejects.
    """
    if operation.overloadpacket is torch.ops.aten.to:  # Only inference mode does not turn it into a copy.
        with MadeThere():
            return operation._op_dk(torch._C.DispatchKey.CompositeImplicitAutograd, *args, **kwargs)
    leaves = leaves_of(args, kwargs)
    is_there = any(isinstance(leaf, There) for leaf in leaves)
    asked = kwargs.get("device")
    if not is_there and asked is None:
        return operation(*args, **kwargs)
    goes_there = asked is not None and torch.device(asked).type == NAME
    if is_there:
        refuse_strangers(operation, leaves)
        refuse_unequal_strides(operation, args)
    if is_there or goes_there:
        if kwargs.get("generator") is not None:
            raise RuntimeError(f"{operation}: a generator of the CPU for a tensor of the stand-in")
        for tally in TALLIES:
            tally.count(operation, args, kwargs)
        if Graph.refuses_waits:
            (waits := Tally()).count(operation, args, kwargs)
            if waits.reads or waits.uploads:
                raise RuntimeError(f"{operation} waits for the stand-in")
    if asked is not None:
        is_there = goes_there
        kwargs = {**kwargs, "device": torch.device("cpu")}
    compute = with_float32_sums(operation) if operation in CONVOLUTIONS else operation
    if Graph.recording and is_there and torch.Tag.inplace_view not in operation.tags:
        found = Graph.recording.record(compute, args, kwargs, _written_by(operation, args, kwargs))
    else:
        found = compute(*of_here(args), **{name: of_here(value) for name, value in kwargs.items()})
    returned = operation._schema.returns
    if len(returned) == 1 and returned[0].alias_info is not None and returned[0].alias_info.is_write:
        return kwargs["out"] if "out" in kwargs else args[0]
    return sent_there(found) if is_there else found


def with_float32_sums(convolve: Callable[..., Any]) -> Callable[..., Any]:
    """Let a convolution in float16 round only its result, as on a GPU. Most CPUs are very slow in float16."""

    def run(*args: Any) -> Any:
        if {leaf.dtype for leaf in args if isinstance(leaf, Tensor)} != {torch.float16}:
            return convolve(*args)
        return tree_map_only(Tensor, Tensor.half, convolve(*tree_map_only(Tensor, Tensor.float, args)))

    return run


def refuse_strangers(operation: Any, leaves: list[Any]) -> None:
    """Raise an error if an operation mixes CPU and device tensors in a way that CUDA rejects.

    CUDA accepts one zero-dimensional CPU tensor as an operand of elementwise arithmetic, but not as its
    output. It accepts any number of them in `where`, and it accepts indices on the CPU.
    """
    name = operation._schema.name.removeprefix("aten::")
    tensors = [leaf for leaf in leaves if isinstance(leaf, Tensor)]
    strangers = [tensor for tensor in tensors if not isinstance(tensor, There)]
    if not strangers or name in COPIES:
        return
    if name in INDEXING and isinstance(tensors[0], There):
        strangers = [tensor for tensor in strangers if tensor.dtype.is_floating_point and tensor.ndim]
    elif torch.Tag.pointwise in operation.tags and not name.startswith("_foreach"):
        scalars = [tensor for tensor in strangers if tensor.ndim == 0]
        is_written = name.endswith("_") and tensors[0] is strangers[0]
        if not is_written and (len(scalars) <= 1 or name == "where"):
            strangers = [tensor for tensor in strangers if tensor.ndim]
    if strangers:
        shape = tuple(strangers[0].shape)
        raise RuntimeError(f"{operation}: a tensor of the CPU, {shape}, among the stand-in's")


def refuse_unequal_strides(operation: Any, args: Any) -> None:
    """Raise if a fused optimizer gets a gradient or a moment with other strides than its parameter.

    CUDA's fused kernels walk through all these tensors by address. Like them, this ignores axes of size 1
    (ForeachUtils.h).
    """
    if operation._schema.name.startswith("aten::_fused_adam"):
        for parameter, *others in zip(*args[:4], strict=True):
            axes = [axis for axis, size in enumerate(parameter.shape) if size != 1]
            if any(other.stride(axis) != parameter.stride(axis) for other in others for axis in axes):
                raise RuntimeError(
                    "params, grads, exp_avgs, and exp_avg_sqs must have same dtype, device, and layout"
                )


def leaves_of(args: tuple[Any, ...], kwargs: dict[str, Any]) -> list[Any]:
    """Flatten the arguments of an operation by one level. torch's pytree functions are much slower."""
    leaves: list[Any] = []
    for value in (*args, *kwargs.values()):
        leaves.extend(value if isinstance(value, list | tuple) else (value,))
    return leaves


def of_here(values: Any) -> Any:
    if isinstance(values, There):
        return values.here
    return type(values)(map(of_here, values)) if type(values) in (list, tuple) else values


def sent_there(values: Any) -> Any:
    if isinstance(values, Tensor):
        return There(values)
    return type(values)(map(sent_there, values)) if type(values) in (list, tuple) else values


class MadeThere(TorchDispatchMode):
    """Handles factory functions that create tensors with `device="standin"`."""

    allows_kernels = True

    def __torch_dispatch__(self, operation: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        return perform(operation, args, kwargs or {})


class Event:
    """Stands in for `torch.Event`. The device stays busy during a wait if work is queued behind it."""

    def __init__(self, device: torch.device) -> None:
        self.queued = [0] * len(TALLIES)

    def record(self) -> None:
        self.queued = [tally.operations.total() for tally in TALLIES]

    def synchronize(self) -> None:
        for tally, queued in zip(TALLIES, self.queued, strict=False):
            tally.waits.append(tally.operations.total() - queued)


def lowered(operation: Callable[..., Tensor]) -> Callable[..., Tensor]:
    """Wrap an operation so that it casts its floating-point inputs to the autocast type."""
    own_key = torch._C.DispatchKeySet(torch._C.DispatchKey.AutocastPrivateUse1)

    def run(*args: Any, **kwargs: Any) -> Tensor:
        dtype = torch.get_autocast_dtype(NAME)
        with torch._C._ExcludeDispatchKeyGuard(own_key):
            cast = tree_map_only(Tensor, lambda x: x.to(dtype) if x.is_floating_point() else x, args)
            return operation(*cast, **kwargs)

    return run


def promoted(operation: Callable[..., Tensor]) -> Callable[..., Tensor]:
    """Wrap an operation so that it casts all its tensors to the widest of their types, as autocast does."""
    own_key = torch._C.DispatchKeySet(torch._C.DispatchKey.AutocastPrivateUse1)

    def run(*args: Any) -> Tensor:
        dtypes = [x.dtype for x in args if isinstance(x, Tensor)]
        with torch._C._ExcludeDispatchKeyGuard(own_key):
            return operation(
                *tree_map_only(Tensor, lambda x: x.to(max(dtypes, key=lambda d: d.itemsize)), args)
            )

    return run


def over_here(kernels: Any) -> Callable[[Tensor], Any]:
    """Build `correlation.correlation_kernels` for the simulated device from kernels for plain tensors."""

    def on_there(kernel: Callable[..., Any]) -> Callable[..., Any]:
        def run(*args: Any) -> Any:
            for tally in TALLIES:
                tally.operations[kernel.__name__] += 1
            found = Graph.recording.record(kernel, args, {}) if Graph.recording else kernel(*of_here(args))
            return sent_there(found)

        return run

    wrapped = SimpleNamespace(**{name: on_there(getattr(kernels, name)) for name in KERNELS})
    wrapped.NEEDS_TRIAL = getattr(kernels, "NEEDS_TRIAL", False)
    return lambda features: wrapped if features.dtype == torch.float32 else None


def loaded_to(load: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap `torch.load`, which cannot load a file directly onto the simulated device."""

    def load_here(path: Any, map_location: Any, **kwargs: Any) -> Any:
        return tree_map_only(Tensor, lambda x: x.to(map_location), load(path, map_location="cpu", **kwargs))

    return load_here


def register() -> list[torch.library.Library]:
    """Register the device with torch. The caller must keep a reference to the returned libraries."""
    _setup_privateuseone_for_python_backend(NAME, Backend())
    # torch.tensor(..., device="standin") is created on the CPU and then moved.
    torch._C._set_only_lift_cpu_tensors(True)
    torch.__future__.set_swap_module_params_on_conversion(True)  # Moving a parameter changes its class.
    fallback = torch.library.Library("_", "IMPL", "AutocastPrivateUse1")
    fallback.fallback(torch.library.fallthrough_kernel)
    lowering = torch.library.Library("aten", "IMPL", "AutocastPrivateUse1")
    for name in MATRICES:
        lowering.impl(name, lowered(getattr(torch.ops.aten, name).default))
    for name in PROMOTED:
        lowering.impl(name, promoted(getattr(torch.ops.aten, name).default))
    return [fallback, lowering]


@contextmanager
def looking_up_with(kernels: Any) -> Iterator[None]:
    """Use these kernels for the lookups on the simulated device."""
    before = correlation.correlation_kernels
    of_there = over_here(kernels)
    correlation.correlation_kernels = lambda x: (of_there if x.device.type == NAME else before)(x)
    try:
        yield
    finally:
        correlation.correlation_kernels = before


@contextmanager
def pretended(kernels: Any = correlation_triton) -> Iterator[None]:
    """Provide the device `standin` inside this context, also to semraft's kernels and file loading.

    The device stays registered for the lifetime of the process.

    Args:
        kernels: The lookup kernels: the Triton kernels or, if only the counts matter, the Numba kernels,
            which are faster than Triton's interpreter.
    """
    libraries = register()
    torch.load = loaded_to(torch.load)
    # No work is ever pending, and torch would reject the call.
    torch.accelerator.synchronize = lambda device: None
    torch.Event = Event
    torch.cuda.CUDAGraph, torch.cuda.graph = Graph, capturing
    torch.cuda.set_sync_debug_mode = set_sync_debug_mode
    with looking_up_with(kernels), MadeThere():
        yield
    del libraries  # The reference is kept until here, because the registrations are removed with it.


def answer(program: str) -> dict[str, str]:
    """Run a program, and return its printed text and its traceback if it failed."""
    printed, failure = io.StringIO(), ""
    with redirect_stdout(printed):
        try:
            exec(program, {"torch": torch, "json": json, "run": main.run, "stand_in": sys.modules[__name__]})
        except Exception:  # Any error fails the test that sent the program, and the next test still runs.
            failure = traceback.format_exc()
    return {"printed": printed.getvalue(), "failure": failure}


if __name__ == "__main__":
    sys.modules["tests.stand_in"] = sys.modules[__name__]  # The benchmarks import it under this name.
    with pretended(correlation_numba):
        for line in sys.stdin:
            print(json.dumps(answer(json.loads(line))), flush=True)
