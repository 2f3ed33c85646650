"""The capture of a step as one CUDA graph, which a GPU replays without Python's overhead."""

from collections.abc import Callable
from dataclasses import fields, replace

import torch
from torch import Tensor

from semraft.sample import FlowBatch
from semraft.sample.samples import map_fields
from semraft.training.row import StepOutputs
from semraft.training.scalars import StepScalars

type Step = Callable[[FlowBatch, StepScalars], StepOutputs]


def capture(step: Step, batch: FlowBatch, scalars: StepScalars) -> Step:
    """Record a step as a CUDA graph, and return a function that replays it on other inputs."""
    # The inputs differ from those of the trial, which therefore detects a value that has frozen in the graph.
    graph_batch = map_fields(batch, Tensor, lambda tensor: tensor.flip(-2))
    graph_scalars = replace(scalars, values=torch.ones_like(scalars.values))
    graph = torch.cuda.CUDAGraph()
    # The loader's thread pins memory meanwhile.
    with torch.cuda.graph(graph, capture_error_mode="thread_local"):
        outputs = step(graph_batch, graph_scalars)

    def replay(batch: FlowBatch, scalars: StepScalars) -> StepOutputs:
        for name, tensor in tensors_of(graph_batch).items():
            tensor.copy_(getattr(batch, name))
        graph_scalars.values.copy_(scalars.values)
        graph.replay()
        return outputs

    return replay


def waits_for_device(step: Step, batch: FlowBatch, scalars: StepScalars) -> bool:
    """Return whether a step that has run before synchronizes, which would leave a capture broken."""
    torch.cuda.set_sync_debug_mode("error")
    try:
        step(batch, scalars)
    except torch.OutOfMemoryError:
        raise
    except RuntimeError:
        return True
    finally:
        torch.cuda.set_sync_debug_mode("default")
    return False


def tensors_of(batch: FlowBatch) -> dict[str, Tensor]:
    """Return the tensors of a batch by the names of their fields."""
    values = {field.name: getattr(batch, field.name) for field in fields(batch)}
    return {name: value for name, value in values.items() if isinstance(value, Tensor)}
