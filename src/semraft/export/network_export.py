"""A network as a graph of tensor operations, for programs without semraft: torch.export and ONNX."""

import copy
import io
import warnings
from pathlib import Path
from typing import Literal

import numpy as np
import torch
from jaxtyping import Float, UInt8
from torch import Tensor, nn

from semraft.export.conversion import made_pair
from semraft.inference.network import run_model
from semraft.models.encoder import STRIDE
from semraft.models.network import FlowNetwork
from semraft.models.raft import RAFT
from semraft.storage.atomic import write_bytes

ExportFormat = Literal["onnx", "torch-export"]
MAX_SIZE_PX = 8192


class FlowOfFrames(nn.Module):
    """A network with frames as cameras give them: uint8 RGB in, flow in pixels out, channels last."""

    def __init__(self, model: RAFT, num_updates: int) -> None:
        super().__init__()
        self.model = copy.deepcopy(model).requires_grad_(False)
        self.model.correlation = "all-pairs"  # The windows on demand are compiled loops.
        self.num_updates = num_updates

    def forward(self, image1: UInt8[Tensor, "1 H W 3"], image2: UInt8[Tensor, "1 H W 3"]) -> Tensor:
        frames = [image.permute(0, 3, 1, 2).float() for image in (image1, image2)]
        flow: Float[Tensor, "1 2 H W"] = self.model(*frames, self.num_updates, keep="last").flows[0]
        return flow.permute(0, 2, 3, 1)


def export_network(model: FlowNetwork, out: Path, kind: ExportFormat, num_updates: int) -> float | None:
    """Writes the network as a graph with a fixed number of refinements, for frames of any size.

    Inputs `image1` and `image2` are uint8 1 H W 3, RGB; H and W are multiples of 8, at least 128 (RAFT tiny:
    64). The output `flow` is float32 1 H W 2. Heads are left out.

    Returns:
        The largest difference, in pixels, to semraft's flow of a made pair of another size than the exported
        one; None without onnxruntime.

    Raises:
        ValueError: A network that is conditioned on true labels, or ONNX without the extra `export`.
    """
    if not isinstance(model, RAFT):
        raise ValueError(
            f"only RAFT can be exported, not the custom network {model.arch!r}: use torch.export"
        )
    if model.conditioning == "truth":
        raise ValueError("the network is conditioned on true labels, which an exported one has no input for")
    # The coarsest correlations have two rows and columns at least: torch makes a graph of its own for one.
    fewest = 2**model.levels
    height, width = (
        STRIDE * torch.export.Dim(name, min=fewest, max=MAX_SIZE_PX // STRIDE) for name in ("rows", "columns")
    )
    frame = torch.zeros(1, STRIDE * (fewest + 2), STRIDE * (fewest + 3), 3, dtype=torch.uint8)
    image1, image2 = (image[None] for image in made_pair())
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # Those of torch about its own code.
        with torch.no_grad():
            program = torch.export.export(
                FlowOfFrames(model, num_updates).eval(),
                (frame, frame.clone()),
                dynamic_shapes=({1: height, 2: width},) * 2,
                strict=False,
            )
        write_graph(program, out, kind)
        if kind == "torch-export":
            graph = torch.export.load(out).module()
            flow = graph(torch.from_numpy(image1), torch.from_numpy(image2)).numpy()
    if kind == "onnx":
        try:
            import onnxruntime
        except ImportError:
            return None
        session = onnxruntime.InferenceSession(out, providers=["CPUExecutionProvider"])
        (flow,) = session.run(None, {"image1": image1, "image2": image2})
    expected = run_model(model, image1[0], image2[0], num_updates, keep="last", start="zero").flows[0]
    return float(np.abs(flow - expected.permute(0, 2, 3, 1).numpy()).max())


def write_graph(program: torch.export.ExportedProgram, out: Path, kind: ExportFormat) -> None:
    """Writes a graph as one file; ONNX needs the extra `export`."""
    if kind == "torch-export":
        packed = io.BytesIO()  # torch turns the error of a full disk into one that does not name it.
        torch.export.save(program, packed)
        write_bytes(out, packed.getvalue())
        return
    try:
        import onnxscript  # noqa: F401
    except ImportError as error:
        raise ValueError("ONNX needs the extra: pip install 'semraft[export]'") from error
    exported = torch.onnx.export(
        program, input_names=["image1", "image2"], output_names=["flow"], dynamo=True, verbose=False
    )
    assert exported is not None
    write_bytes(out, exported.model_proto.SerializeToString())
