"""Export a network as a graph that runs without semraft, with torch.export or ONNX."""

import io
import json
import operator
import warnings
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Literal

import numpy as np
import torch
from jaxtyping import UInt8
from torch import Tensor, nn

from semraft.evaluation.export.conversion import made_pair
from semraft.models.encoder import STRIDE
from semraft.models.heads import given_by
from semraft.models.inputs import MIN_SIZE_PX, accepts_keywords, size_multiple_of
from semraft.models.iterative import IterativeNetwork
from semraft.models.kernel_choice import describe_error
from semraft.models.network import FlowNetwork, copy_network
from semraft.ops.class_lists import class_records
from semraft.sample import ClassList
from semraft.storage.atomic import trial_path, write_bytes
from semraft.storage.suffixes import refuse_other_format
from semraft.system.extras import install_command
from semraft.system.notices import inform, option

ExportFormat = Literal["onnx", "torch-export"]
EXTENSIONS: dict[str, ExportFormat] = {".onnx": "onnx", ".pt2": "torch-export"}
OPSET = 18
"""The default and oldest opset. TensorRT has been reported to misread GridSample from opset 20 on."""
MAX_OPSET = 22
"""The newest opset that the tests run in onnxruntime."""
MAX_SIZE_PX = 8192
INPUTS = ("image1", "image2")
HEAD_OUTPUTS = ("segmentation1", "segmentation2", "occlusion")
"""The fields of a prediction that can follow the flow, in the order of the graph's outputs."""
MAX_MEAN_DIFFERENCE = 0.01
"""The allowed mean difference of a head's logits. Single pixels can differ more at a threshold."""


class FlowOfFrames(nn.Module):
    """Wraps a network so that it takes uint8 RGB frames and returns flow in pixels, channels last.

    With `heads`, it returns a tuple of the flow and the heads' logits, which `outputs` names.
    """

    def __init__(self, model: IterativeNetwork, num_updates: int, heads: bool = False) -> None:
        super().__init__()
        self.model = copy_network(model).requires_grad_(False)
        self.model.correlation = "all-pairs"  # On-demand correlation uses kernels that can't be exported.
        if not heads and model.conditioning != "decoder":
            self.model.drop_heads()  # torch.export would store their weights.
        self.num_updates = num_updates
        self.heads = heads
        self.skipping = {"with_heads": heads} if accepts_keywords(model.forward, ["with_heads"]) else {}
        trained = given_by(model.heads) - given_by(model.untrained_heads)
        self.outputs = ["flow", *(name for name in HEAD_OUTPUTS if heads and name in trained)]
        self.outputs += ["uncertainty"] if heads and model.has_uncertainty else []

    def forward(
        self, image1: UInt8[Tensor, "B H W 3"], image2: UInt8[Tensor, "B H W 3"]
    ) -> Tensor | tuple[Tensor, ...]:
        frames = [image.permute(0, 3, 1, 2).float() for image in (image1, image2)]
        prediction = self.model(*frames, self.num_updates, keep="last", **self.skipping)
        values: list[Tensor] = [getattr(prediction, name) for name in self.outputs]
        values = [value.permute(0, 2, 3, 1) if value.ndim == 4 else value for value in values]
        return tuple(values) if self.heads else values[0]


def choose_format(out: Path, requested: ExportFormat | None) -> ExportFormat:
    """Return the format that a file's extension implies, or else the requested format.

    Raises:
        ValueError: If the extension belongs to another format than the requested one, or if neither is known.
    """
    implied = EXTENSIONS.get(out.suffix.lower())
    if implied and requested and implied != requested:
        raise ValueError(
            f"{out} has the extension of {implied}: rename it, or omit {option('format', requested)}"
        )
    if not (chosen := implied or requested):
        raise ValueError(f"{out} names no format: end it in .onnx or .pt2, or pass {option('format')}")
    if not implied:  # torch.export writes one of PyTorch's archives.
        refuse_other_format(out, (".onnx",) if chosen == "onnx" else (".pt2", ".pt", ".pth", ".zip"))
    return chosen


def export_network(
    model: FlowNetwork,
    out: Path,
    kind: ExportFormat,
    num_updates: int,
    *,
    heads: bool = False,
    opset: int | None = None,
    size: tuple[int, int] | None = None,
    batch: int = 1,
) -> float | None:
    """Write a network as a graph with a fixed number of iterations, and compare the file with the network.

    The inputs `image1` and `image2` are uint8 RGB of shape (B, H, W, 3). H and W must be multiples of 8, or
    of the network's `size_multiple`, and at least 128 (64 with fewer than four levels of correlation). The
    output `flow` is float32 of shape (B, H, W, 2).

    Args:
        heads: Add the logits of the network's heads: `segmentation1` and `segmentation2` of shape
            (B, H, W, K), and `occlusion` of shape (B, H, W). SEA-RAFT adds its `uncertainty` (B, H, W).
        opset: The version of ONNX's operator set. Default: `OPSET`.
        size: The only height and width that the graph accepts. By default the size is dynamic.
        batch: The number of pairs B that the graph takes.

    Returns:
        The largest difference in pixels from semraft's flow on a synthetic pair. A dynamic graph is compared
            at another size than it was traced with. None for ONNX if onnxruntime is not installed.

    Raises:
        ValueError: If the network cannot be exported with these options, or ONNX is requested without the
            `export` extra. Also if a head's output differs from the network's; nothing is written then.
    """
    network = _require_exportable(model, size)
    if batch < 1:
        raise ValueError(f"{option('batch')} is {batch}: expected 1 or more")
    if heads and not (set(network.heads) - set(network.untrained_heads) or network.has_uncertainty):
        raise ValueError(f"the network has no trained decoder or occlusion head: omit {option('heads')}")
    if kind == "onnx":
        _require_onnx(OPSET if opset is None else opset)
    elif opset is not None:
        raise ValueError(f"{option('opset')} applies only to ONNX: omit it, or write an .onnx file")
    if network.heads and not heads:
        inform(f"the graph leaves out the heads ({', '.join(network.heads)}): {option('heads')} exports them")
    sides = _frame_sides(network)
    if size is None:
        inform(f"tracing all frame sizes from {sides[0]} px in steps of {sides.step}, which can take minutes")
    wrapped = FlowOfFrames(network, num_updates, heads).eval()
    # An odd number of rows and columns at 1/8 resolution tests how the coarser levels round their size.
    height, width = size or (next(side for side in sides if side >= least) for least in (136, 168))
    # The pairs of a batch differ, so that the comparison notices a graph that mixes them.
    frames = [
        torch.stack([torch.from_numpy(image).roll(number, 1) for number in range(batch)])
        for image in made_pair(height, width)
    ]
    classes = network.class_list if heads else ()
    with trial_path(out) as trial, warnings.catch_warnings(), torch.no_grad():
        warnings.simplefilter("ignore")  # torch warns about its own internals.
        expected = _to_arrays(wrapped(*frames))
        try:
            write_graph(_trace(wrapped, size, batch), trial, kind, wrapped.outputs, opset or OPSET, classes)
        except RuntimeError as error:
            remedy = "try the other format" if size else f"try a fixed frame size with {option('size')}"
            cause = error.__cause__ if isinstance(error.__cause__, Exception) else error
            raise ValueError(
                f"torch cannot export the network ({describe_error(cause)}): {remedy}"
            ) from error
        graph_outputs = _run_graph(trial, kind, frames)
        difference_px = (
            None if graph_outputs is None else _compare_outputs(wrapped.outputs, graph_outputs, expected, out)
        )
    if heads and (height := getattr(network.decoder, "training_height", 0)):
        inform(f"the decoder was trained on frames of {height} px height: reduce much taller frames to that")
    return difference_px


def _compare_outputs(
    names: Sequence[str], graph_outputs: Sequence[np.ndarray], expected: Sequence[np.ndarray], out: Path
) -> float:
    """Return the largest difference of the flow, or raise a ValueError if the output of a head differs."""
    flow, *of_heads = (
        np.abs(output - reference) for output, reference in zip(graph_outputs, expected, strict=True)
    )
    for name, difference in zip(names[1:], of_heads, strict=True):
        if not difference.mean() <= MAX_MEAN_DIFFERENCE:
            raise ValueError(
                f"{out} was not written, because its output {name} differs from the network's by "
                f"{difference.mean():.2g} on average: try {option('size')}, or the other format"
            )
        inform(f"output {name}: the values on a synthetic pair differ by {difference.max():.1g}")
    if not np.isfinite(flow).all():
        raise ValueError(f"{out} was not written, because its flow is NaN or infinite: use other weights")
    return float(flow.max())


def _require_exportable(model: FlowNetwork, size: tuple[int, int] | None) -> IterativeNetwork:
    if not isinstance(model, IterativeNetwork):
        raise ValueError(
            f"the custom network {model.arch!r} cannot be exported: derive its class from "
            "semraft.IterativeNetwork, or use torch.export"
        )
    if model.conditioning == "truth":
        raise ValueError(
            "the network is conditioned on ground-truth labels, but an exported network has no label input"
        )
    sides = _frame_sides(model)
    if size is not None and not all(side in sides for side in size):
        raise ValueError(
            f"{option('size')} is {size[0]} x {size[1]}: expected multiples of {sides.step} from {sides[0]} "
            f"to {sides[-1]}"
        )
    return model


def _frame_sides(model: IterativeNetwork) -> range:
    """Return the heights and widths that a network's graph can accept."""
    multiple = size_multiple_of(model)
    # The coarsest correlation level needs at least two rows and columns, because torch specializes size 1.
    least = max(MIN_SIZE_PX, STRIDE * 2**model.levels, 2 * multiple)
    return range(least + -least % multiple, MAX_SIZE_PX + 1, multiple)


def _require_onnx(opset: int) -> None:
    try:
        import onnxscript  # noqa: F401
    except ImportError as error:
        raise ValueError(f"ONNX export needs the `export` extra: {install_command('export')}") from error
    if not OPSET <= opset <= MAX_OPSET:
        raise ValueError(f"{option('opset')} is {opset}: expected {OPSET} to {MAX_OPSET}")


def _trace(wrapped: FlowOfFrames, size: tuple[int, int] | None, batch: int) -> torch.export.ExportedProgram:
    """Trace a network for one frame size, or for all sizes."""
    sides = _frame_sides(wrapped.model)
    height, width = (
        sides.step * torch.export.Dim(name, min=sides[0] // sides.step, max=sides[-1] // sides.step)
        for name in ("rows", "columns")
    )
    frame = torch.zeros(batch, *size or sides[2:4], 3, dtype=torch.uint8)
    shapes = None if size else ({1: height, 2: width},) * 2
    return torch.export.export(wrapped, (frame, frame.clone()), dynamic_shapes=shapes, strict=False)


def write_graph(
    program: torch.export.ExportedProgram,
    out: Path,
    kind: ExportFormat,
    outputs: Sequence[str] = ("flow",),
    opset: int = OPSET,
    classes: ClassList = (),
) -> None:
    """Write an exported program to a single file, without the stack traces that hold local paths.

    The `classes` become the JSON text `classes` in ONNX's metadata, or among the extra files of torch.export.
    """
    notes = {"classes": json.dumps(class_records(classes))} if classes else {}
    if kind == "torch-export":
        for module in program.graph_module.modules():
            if isinstance(module, torch.fx.GraphModule):
                for node in module.graph.nodes:
                    node.meta.pop("stack_trace", None)
        packed = io.BytesIO()  # torch would hide a full disk behind an unrelated error.
        torch.export.save(program, packed, extra_files=notes)
        write_bytes(out, packed.getvalue())
        return
    _require_onnx(opset)
    exported = torch.onnx.export(
        program,
        input_names=INPUTS,
        output_names=outputs,
        opset_version=opset,
        custom_translation_table={operator.floordiv: _floor_divide},
        dynamo=True,
        verbose=False,
    )
    assert exported is not None
    for operation in exported.model.graph.all_nodes():
        operation.metadata_props.clear()
    exported.model.metadata_props.update(notes)
    write_bytes(out, exported.model_proto.SerializeToString())


def _floor_divide(size: Any, divisor: Any) -> Any:
    """Translate `//` of sizes to ONNX. torch's translation rounds toward zero, which breaks `-(-a // b)`."""
    from onnxscript import opset18

    return opset18.Div(opset18.Sub(size, opset18.Mod(size, divisor)), divisor)


def _run_graph(file: Path, kind: ExportFormat, frames: Sequence[Tensor]) -> list[np.ndarray] | None:
    """Load a graph and return its outputs, or None if onnxruntime is needed but not installed."""
    if kind == "torch-export":
        return _to_arrays(torch.export.load(io.BytesIO(file.read_bytes())).module()(*frames))
    try:
        import onnxruntime
    except ImportError:
        return None
    session = onnxruntime.InferenceSession(file, providers=["CPUExecutionProvider"])
    return list(session.run(None, {name: frame.numpy() for name, frame in zip(INPUTS, frames, strict=True)}))


def _to_arrays(outputs: Tensor | tuple[Tensor, ...]) -> list[np.ndarray]:
    return [tensor.numpy() for tensor in (outputs if isinstance(outputs, tuple) else [outputs])]
