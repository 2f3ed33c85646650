"""Export a network as a graph that runs without semraft, with torch.export or ONNX."""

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
from semraft.extras import install_command
from semraft.inference.network import run_model
from semraft.models.encoder import STRIDE
from semraft.models.network import FlowNetwork
from semraft.models.raft import RAFT
from semraft.storage.atomic import write_bytes

ExportFormat = Literal["onnx", "torch-export"]
MAX_SIZE_PX = 8192


class FlowOfFrames(nn.Module):
    """Wraps a network so that it takes uint8 RGB frames and returns flow in pixels, channels last."""

    def __init__(self, model: RAFT, num_updates: int) -> None:
        super().__init__()
        self.model = copy.deepcopy(model).requires_grad_(False)
        self.model.correlation = "all-pairs"  # On-demand correlation uses kernels that can't be exported.
        self.num_updates = num_updates

    def forward(self, image1: UInt8[Tensor, "1 H W 3"], image2: UInt8[Tensor, "1 H W 3"]) -> Tensor:
        frames = [image.permute(0, 3, 1, 2).float() for image in (image1, image2)]
        flow: Float[Tensor, "1 2 H W"] = self.model(*frames, self.num_updates, keep="last").flows[0]
        return flow.permute(0, 2, 3, 1)


def export_network(model: FlowNetwork, out: Path, kind: ExportFormat, num_updates: int) -> float | None:
    """Write a network as a graph with a fixed number of iterations and a dynamic frame size.

    The inputs `image1` and `image2` are uint8 RGB of shape (1, H, W, 3). H and W must be multiples of 8 and
    at least 128 (64 for RAFT tiny). The output `flow` is float32 of shape (1, H, W, 2). Heads are not
    exported.

    Returns:
        The largest difference in pixels from semraft's flow, on a synthetic pair whose size differs from the
            size used for the export. None for ONNX if onnxruntime is not installed.

    Raises:
        ValueError: If the network is not RAFT or is conditioned on ground-truth labels, or if ONNX is
            requested without the `export` extra.
    """
    if torch.torch_version.TorchVersion(torch.__version__) < "2.8":  # It cannot trace a dynamic frame size.
        raise ValueError(f"torch {torch.__version__} cannot export the network: upgrade torch")
    if not isinstance(model, RAFT):
        raise ValueError(
            f"only RAFT can be exported, not the custom network {model.arch!r}: use torch.export"
        )
    if model.conditioning == "truth":
        raise ValueError(
            "the network is conditioned on ground-truth labels, but an exported network has no label input"
        )
    # The coarsest correlation level needs at least two rows and columns, because torch specializes size 1.
    fewest = 2**model.levels
    height, width = (
        STRIDE * torch.export.Dim(name, min=fewest, max=MAX_SIZE_PX // STRIDE) for name in ("rows", "columns")
    )
    frame = torch.zeros(1, STRIDE * (fewest + 2), STRIDE * (fewest + 3), 3, dtype=torch.uint8)
    image1, image2 = (image[None] for image in made_pair())
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # torch warns about its own internals.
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
    """Write an exported program to a single file. ONNX needs the `export` extra."""
    if kind == "torch-export":
        packed = io.BytesIO()  # torch would hide a full disk behind an unrelated error.
        torch.export.save(program, packed)
        write_bytes(out, packed.getvalue())
        return
    try:
        import onnxscript  # noqa: F401
    except ImportError as error:
        raise ValueError(f"ONNX export needs the `export` extra: {install_command('export')}") from error
    exported = torch.onnx.export(
        program, input_names=["image1", "image2"], output_names=["flow"], dynamo=True, verbose=False
    )
    assert exported is not None
    write_bytes(out, exported.model_proto.SerializeToString())
