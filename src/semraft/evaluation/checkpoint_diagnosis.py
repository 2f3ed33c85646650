"""The diagnosis of checkpoints: the state of each one's upsampling, and its possible causes."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

import numpy as np

from semraft.evaluation.checkpoint_series import CheckpointFile, group_series, read_step
from semraft.evaluation.upsampling import Upsampling, measure_upsampling
from semraft.loading import cancel_mask_factor
from semraft.models.known_part import load_known_part
from semraft.models.layouts import UnknownNetwork
from semraft.models.tensor_files import read_tensors
from semraft.models.trained_code import describe_other_equations
from semraft.results.diagnosis.record import Record, read_record, until_step
from semraft.results.diagnosis.upsampling import INITIAL_WEIGHTS, UpsamplingCurve, find_causes, find_states
from semraft.results.diagnosis.upsampling_checks import initial_weights, may_round
from semraft.runs.find import resolve_checkpoint
from semraft.sample import Image
from semraft.storage.identity import require_accepted
from semraft.storage.shipped import weights_file


@dataclass(frozen=True, kw_only=True, slots=True)
class CheckpointDiagnosis:
    """The figures of a checkpoint's upsampling, and what they show."""

    checkpoint: CheckpointFile
    upsampling: Upsampling | None
    """None if the network has no convex upsampling of semraft's."""
    left_out: Sequence[str] = ()
    """The tensors of the file that do not belong to the measured network."""
    states: Sequence[str] = ()
    causes: Sequence[str] = ()
    is_unscaled: bool = False
    """Whether the user has stated that it was trained without RAFT's factor 0.25."""


def measure_checkpoint(
    name: str, pairs: Sequence[tuple[Image, Image]], is_unscaled: bool
) -> CheckpointDiagnosis:
    """Load the weights of a path or a name, and measure their upsampling.

    Raises:
        ValueError: The weights cannot be loaded or measured.
        OSError: The file cannot be read or downloaded.
    """
    file = resolve_checkpoint(weights_file(name))
    content = read_tensors(file)
    try:
        model, left_out = load_known_part(content)
    except UnknownNetwork as error:
        raise ValueError(f"{error.reason}, so semraft cannot measure their upsampling") from error
    model.source = name
    if other := describe_other_equations(model):
        require_accepted(other)
    if is_unscaled:
        cancel_mask_factor(model)
    checkpoint = CheckpointFile(name=name, file=file, arch=model.arch, step=read_step(content))
    upsampling = measure_upsampling(model, pairs)
    return CheckpointDiagnosis(
        checkpoint=checkpoint, upsampling=upsampling, left_out=left_out, is_unscaled=is_unscaled
    )


def judge_checkpoints(measured: Sequence[CheckpointDiagnosis]) -> Iterator[CheckpointDiagnosis]:
    """Order measured checkpoints by series and step, and judge each together with the earlier ones."""
    by_name = {diagnosis.checkpoint.name: diagnosis for diagnosis in measured}
    for series in group_series([diagnosis.checkpoint for diagnosis in measured]):
        record = _read_run(series[0])
        by_step: dict[int, Upsampling] = {}
        for checkpoint in series:
            diagnosis = replace(by_name[checkpoint.name], checkpoint=checkpoint)
            if diagnosis.upsampling is not None:
                by_step[checkpoint.step or 0] = diagnosis.upsampling
                curve = _make_curve(by_step)
                diagnosis = replace(diagnosis, states=find_states(curve), causes=_find_causes(curve, record))
            yield diagnosis


def _read_run(checkpoint: CheckpointFile) -> Record | None:
    if run := checkpoint.run:
        with suppress(ValueError):  # A corrupt record rules out no cause.
            return read_record(run)
    return None


def _make_curve(by_step: dict[int, Upsampling]) -> UpsamplingCurve:
    return UpsamplingCurve(
        steps=np.array(list(by_step), np.int64),
        top_logit=np.array([upsampling.top_logit for upsampling in by_step.values()]),
        mean_logit=np.array([upsampling.mean_logit for upsampling in by_step.values()]),
        top_weight=np.array([upsampling.top_weight for upsampling in by_step.values()]),
    )


def _find_causes(curve: UpsamplingCurve, record: Record | None) -> list[str]:
    """Name the possible causes. The record of the checkpoint's run, if there is one, narrows them down."""
    if record is None:
        return find_causes(curve, may_round=True)
    start = initial_weights(until_step(record, int(curve.steps[-1]) or record.last_step))
    if curve.is_saturated and start and start.first_step is not None:
        return [INITIAL_WEIGHTS]
    return find_causes(curve, may_round(record))
