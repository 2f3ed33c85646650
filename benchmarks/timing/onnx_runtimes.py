"""Run torchvision's RAFT in ONNX Runtime and OpenVINO, for `benchmarks.timing.peers`.

Both runtimes are optional. OpenVINO works without its telemetry package: `pip install --no-deps openvino`.
"""

import importlib.util
import io
import warnings
from collections.abc import Callable

import numpy as np
import torch
from torch import Tensor, nn

Inference = Callable[[Tensor, Tensor], np.ndarray]


class FinalFlow(nn.Module):
    """Wrap torchvision's RAFT to return only the final flow, so that the other upsamplings are pruned."""

    def __init__(self, model: nn.Module, num_updates: int) -> None:
        super().__init__()
        self.model, self.num_updates = model, num_updates

    def forward(self, image1: Tensor, image2: Tensor) -> Tensor:
        return self.model(image1 / 127.5 - 1, image2 / 127.5 - 1, num_flow_updates=self.num_updates)[-1]


def export_graph(model: nn.Module, image1: Tensor, image2: Tensor, num_updates: int) -> bytes:
    """Export torchvision's RAFT to ONNX for one fixed image size, which lets a runtime optimize the most."""
    graph = io.BytesIO()
    with warnings.catch_warnings(), torch.no_grad():
        warnings.simplefilter("ignore")  # The tracer warns about every size that becomes a constant.
        network = FinalFlow(model, num_updates).eval()
        torch.onnx.export(network, (image1, image2), graph, input_names=["image1", "image2"], dynamo=False)
    return graph.getvalue()


def load_onnxruntime(graph: bytes) -> Inference:
    import onnxruntime

    session = onnxruntime.InferenceSession(graph, providers=["CPUExecutionProvider"])
    return lambda image1, image2: session.run(None, {"image1": image1.numpy(), "image2": image2.numpy()})[0]


def load_openvino(graph: bytes) -> Inference:
    import openvino

    core = openvino.Core()
    network = core.compile_model(core.read_model(graph), "CPU", {"INFERENCE_PRECISION_HINT": "f32"})
    return lambda image1, image2: network([image1.numpy(), image2.numpy()])[0]


def installed_runtimes() -> dict[str, Callable[[bytes], Inference]]:
    """Return the loader of each installed runtime by its package name. The export needs `onnx`."""
    loaders = {"onnxruntime": load_onnxruntime, "openvino": load_openvino}
    if importlib.util.find_spec("onnx") is None:
        return {}
    return {name: load for name, load in loaders.items() if importlib.util.find_spec(name)}
