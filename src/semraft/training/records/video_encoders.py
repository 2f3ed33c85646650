"""The record of the video encoder that compresses a run's training pairs."""

from semraft.config.data import DataConfig, uses_compression
from semraft.data.compression import describe_encoder
from semraft.runs.schema import Environment, VideoEncoder
from semraft.system.notices import warn


def record_video_encoder(environment: Environment, config: DataConfig, step: int) -> None:
    """Add the encoder of the steps after `step` to a run's record, and warn if it has changed."""
    if not uses_compression(config):
        return
    encoder = describe_encoder()
    recorded = environment.get("video_encoders", [])
    if recorded and recorded[-1]["name"] == encoder:
        return
    if recorded:
        warn(
            f"the video encoder has changed from {recorded[-1]['name']} to {encoder} after step {step}, so "
            "an uninterrupted run may compress its pairs differently"
        )
    environment["video_encoders"] = [*recorded, VideoEncoder(after_step=step, name=encoder)]
