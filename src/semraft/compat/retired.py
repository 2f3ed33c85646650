"""Functions and constants that exist only for programs of earlier releases. See `compat.table`."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np

from semraft.config.formats import formats_that_need
from semraft.data.datasets.pairs import SamplePart
from semraft.data.file_names import series_name
from semraft.data.files.flow_units import FLOW_ENCODINGS
from semraft.data.files.packed import read_packed_part
from semraft.data.frames import FramePair, FramePairs
from semraft.data.labels import label_images
from semraft.data.labels.label_images import ClassGuess
from semraft.evaluation.head_scores import score_heads
from semraft.inference.finishing import apply_finish
from semraft.inference.network import carried_forward
from semraft.inference.pair_inputs import PairInputs
from semraft.inference.settings import Finish, resolve_finish
from semraft.metrics import Ratio
from semraft.models.network import FlowNetwork
from semraft.models.state_dicts import unwrap_state_dict
from semraft.results.analysis.conclusion import describe_evidence, describe_relation
from semraft.results.analysis.inputs import training_set_name
from semraft.results.analysis.records import Comparison
from semraft.results.analysis.runs import Run
from semraft.runs.data_records import training_records
from semraft.sample import Estimate, Flow, FlowSample, Image, Mask
from semraft.storage.output_folder import OutputFolder, written_before
from semraft.video.sequence.writers.outputs import PairOutput, write_files
from semraft.video.sequence.writers.overlay import Overlay

BOTH_WAYS = formats_that_need("backward")
CHOICES = {"encoding": FLOW_ENCODINGS, "sparse": ("yes", "no"), "split": ("train", "val", "test")}
CLEAR_RATIO = 4.0
QUEUED = 1000
ROAD_AND_SKY = {"label-ids": (7, 23), "train-ids": (0, 10), "viper-ids": (3, 2)}
VIPER_LIMIT_PX = 512.0


def classes_of_ids(paths: Sequence[Path], named: str) -> ClassGuess:
    """Call `identify_classes` for label images of ids."""
    return label_images.identify_classes(paths, named)


def classes_of_colors(paths: Sequence[Path]) -> ClassGuess:
    """Call `identify_classes` for label images of colors."""
    return label_images._classes_of_colors(label_images.count_colors(paths), "", None)


def write_prediction(
    out: Path, pair: FramePair, found: Estimate, formats: Sequence[str], own: set[str], objects: Any = None
) -> None:
    """Call `write_files`, which may overwrite only the files in `own`."""
    write_files(PairOutput(pair, found, objects), formats, OutputFolder(out, own).claim)


def predict_pairs(
    predict: Callable[..., Estimate],
    found: FramePairs,
    out: Path | None,
    formats: Sequence[str],
    overlay: Overlay | None,
    follows: bool,
    *,
    objects: Any = None,
    expects_geometry: bool = False,
) -> int:
    """Predict each pair alone, write its files and its frame of the overlay, and count the pairs."""
    written, earlier_files, starts = 0, set[str]() if out is None else written_before(out), dict[int, Flow]()
    for written, pair in enumerate(found.pairs, start=1):  # noqa: B007
        pair_options = {"start": starts[id(pair.image1)]} if id(pair.image1) in starts else {}
        if objects is not None:
            pair_options["objects"] = objects.objects_of(pair.name, pair.image1)
        estimate = predict(
            pair.image1, pair.image2, keep="last", backward=bool(BOTH_WAYS & set(formats)), **pair_options
        )
        if expects_geometry and estimate.moving1 is None:
            found.notices.append(f"{pair.name} shows no rigid scene, so its flow is not refined")
        starts = {id(pair.image2): carried_forward(estimate.flows[-1])} if follows else {}
        if out is not None:
            write_prediction(out, pair, estimate, formats, earlier_files, pair_options.get("objects"))
        if overlay is not None:
            overlay.write(pair.image1, estimate.flows[-1])
    return written


def fastest_px(predict: Callable[..., Estimate], pairs: Iterable[FramePair]) -> float:
    """Return the 99th percentile of the flow's magnitude over these pairs, and at least 1 px."""
    speeds = [np.hypot(*predict(pair.image1, pair.image2, keep="last").flows[-1].T) for pair in pairs]
    return max(float(np.percentile(speeds or [0], 99)), 1.0)


def finished(
    model: FlowNetwork, image1: Image, image2: Image, found: Estimate, early: Flow, finish: Finish
) -> Estimate:
    """Resolve `finish` for a network's weights, and post-process the estimate with `apply_finish`."""
    return apply_finish(
        PairInputs(image1, image2), found, early, resolve_finish(finish, model.validation_finish)
    )


def unwrapped(
    source: Mapping[str, Any], prefixes: Sequence[str] = ("module.", "raft.", "model.")
) -> dict[str, Any]:
    """Call `unwrap_state_dict`, and strip the prefixes that all names share."""
    state = unwrap_state_dict(source)
    while state and (shared := [text for text in prefixes if all(name.startswith(text) for name in state)]):
        state = {name.removeprefix(shared[0]): value for name, value in state.items()}
    return state


def head_scores(sample: FlowSample, found: Estimate, masks: Mapping[str, Mask]) -> dict[str, Ratio]:
    """Call `score_heads`, and return only its ratios."""
    return score_heads(sample, found, masks.get("occluded")).ratios


def sentence(comparison: Comparison) -> str:
    """Describe one comparison: its outcome, the change with its interval, and what prevents a verdict."""
    outcome = comparison["reason"] or comparison["state"]
    clause = describe_relation(outcome, comparison["variant"], comparison["against"])
    return f"On {comparison['split']}, {clause}: {describe_evidence(comparison)}"


def series_of(paths: Sequence[Path]) -> dict[str, list[Path]]:
    """Group files whose paths differ only in their numbers, by the name of their series."""
    series: dict[str, list[Path]] = defaultdict(list)
    for path in paths:
        series[series_name(path)].append(path)
    return dict(series)


def read_pickled_pack(name: str, sparse: frozenset[str], *arguments: Any) -> SamplePart:
    """Call `read_packed_part` for a pickled dataset, which did not store `provides` before release 0.6.0."""
    *provides, pair, choose = arguments
    return read_packed_part(name, sparse, frozenset().union(*provides), pair, choose)


def training_data(runs: Sequence[Run]) -> dict[str, dict[str, str]]:
    """Return the distinct fingerprints of each training dataset, with the first run that has each one."""
    fingerprints: dict[str, dict[str, str]] = {}
    for run in runs:
        for name, record in training_records(run.environment.get("data", {})).items():
            fingerprints.setdefault(training_set_name(run, name), {}).setdefault(
                str(record.fingerprint), run.name
            )
    return fingerprints
