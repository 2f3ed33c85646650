"""The record of the video encoder that compresses a run's training pairs."""

import json
from pathlib import Path

from semraft.config.data import DataConfig, uses_compression
from semraft.data.compression import describe_encoder
from semraft.runs.directory import ENVIRONMENT
from semraft.runs.schema import Environment, VideoEncoder
from semraft.storage.atomic import write_text
from semraft.storage.records import read_json
from semraft.system.notices import warn


def record_video_encoder(run: Path, config: DataConfig, step: int) -> None:
    """Add the encoder of the steps after `step` to environment.json, and warn if it has changed."""
    path = run / ENVIRONMENT
    if not uses_compression(config) or not path.exists():
        return
    encoder = describe_encoder()
    environment = read_json(path, Environment)
    recorded = environment.get("video_encoders", [])
    if recorded and recorded[-1]["name"] == encoder:
        return
    if recorded:
        warn(
            f"the video encoder has changed from {recorded[-1]['name']} to {encoder} after step {step}, so "
            "an uninterrupted run may compress its pairs differently"
        )
    environment["video_encoders"] = [*recorded, VideoEncoder(after_step=step, name=encoder)]
    write_text(path, json.dumps(environment, indent=2))
