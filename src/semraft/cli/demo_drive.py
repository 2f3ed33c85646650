"""The first part of `semraft demo`, which predicts a short synthetic drive and scores its flow."""

import io
import json
import logging
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout
from pathlib import Path
from typing import TypedDict

from semraft.cli import data_commands, fast_imports
from semraft.storage.atomic import write_text
from semraft.storage.records import read_json
from semraft.system.files import replace_file
from semraft.system.full_memory import naming_memory_remedies
from semraft.system.notices import logger

VIDEO = "drive.mp4"
OVERLAY = "flow.mp4"
SCORES = "scores.json"
FRAMES = 31
"""The length of a full warm-up. In a shorter clip, the glossy hood gets the flow of the road."""
SIZE = (256, 640)
SEED = 0


class DriveScores(TypedDict):
    """The endpoint errors of semraft and of OpenCV's DIS on the same decoded frames."""

    pairs: int
    epe_px: float
    dis_epe_px: float


def predict_drive(folder: Path, device: str) -> None:
    """Write a drive, its overlay and its scores to a folder, which appears only when it is complete."""
    with fast_imports():
        from semraft.inference.predict_files import predict_files
        from semraft.loading import choose_network

    network = choose_network(device=device)
    folder.parent.mkdir(parents=True, exist_ok=True)
    with (
        tempfile.TemporaryDirectory(prefix=f"{folder.name}.partial-", dir=folder.parent) as partial,
        _only_warnings(),
        naming_memory_remedies("", "the demo"),  # It lacks the options that a prediction would name.
    ):
        video = Path(partial, "kept", VIDEO)
        flows = Path(partial, "flow")
        with redirect_stdout(io.StringIO()):  # The command would print the temporary paths.
            data_commands.synthesize(video, "video", size=SIZE, seed=SEED, frames=FRAMES)
        predict_files(
            network,
            video,
            flows,
            formats=["flo"],
            overlay=video.with_name(OVERLAY),
            camera=video.with_suffix(".camera.yaml"),
            objects=video.with_suffix(".labels.json"),
        )
        write_text(video.with_name(SCORES), json.dumps(_score(video, flows), indent=2) + "\n")
        replace_file(video.parent, folder)


@contextmanager
def _only_warnings() -> Iterator[None]:
    """Omit what a job reports about a user's video, such as its time stamps and the free disk space."""

    def is_warning(record: logging.LogRecord) -> bool:
        return record.levelno >= logging.WARNING

    logger.addFilter(is_warning)  # A higher level would hide the progress bar too.
    try:
        yield
    finally:
        logger.removeFilter(is_warning)


def _score(video: Path, flows: Path) -> DriveScores:
    from semraft.data.files.formats import read_flow
    from semraft.data.frames import frame_pairs
    from semraft.data.synthetic.world.drive import video_flows
    from semraft.metrics import measure, pool
    from semraft.ops.classical_flow import opencv_flow

    predicted = []
    classical = []
    truths = video_flows(frames=FRAMES, size=SIZE, seed=SEED)
    for pair, (flow_gt, valid) in zip(frame_pairs([video]).pairs, truths, strict=True):
        flow, _ = read_flow(flows / f"{pair.name}.flo")
        predicted.append(measure(flow, flow_gt, valid))
        classical.append(measure(opencv_flow(pair.image1, pair.image2, "dis"), flow_gt, valid))
    return DriveScores(pairs=len(predicted), epe_px=pool(predicted)["epe"], dis_epe_px=pool(classical)["epe"])


def read_drive_scores(folder: Path) -> DriveScores | None:
    """Return the scores that `predict_drive` wrote to a folder, or None if it does not hold them."""
    try:
        return read_json(folder / SCORES, DriveScores)
    except OSError, ValueError:
        return None


def describe_drive(folder: Path) -> str:
    """Return the errors on the drive in a folder, and the path of its overlay."""
    scores = read_json(folder / SCORES, DriveScores)
    return (
        f"On a synthetic drive of {scores['pairs']} pairs, semraft's flow is off by {scores['epe_px']:.2f} "
        f"px on average, and OpenCV's DIS by {scores['dis_epe_px']:.2f} px.\n"
        "semraft used its included weights, and the drive's true camera and labels.\n"
        f"overlay: {(folder / OVERLAY).resolve()}"
    )
