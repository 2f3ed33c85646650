"""Write predictions in the formats of the public benchmarks (see docs/weights.md)."""

import io
import zipfile
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path
from typing import Literal

import numpy as np

from semraft.config.label_models import ObjectOptions, warn_of_untracked, warn_of_unused
from semraft.data.files.formats import read_flow, write_flow
from semraft.data.files.pictures import read_dataset_image
from semraft.data.objects.files.matching import InputFrames
from semraft.evaluation.export.benchmark_files import (
    KITTI_PAIRS,
    SINTEL_FILES,
    Benchmark,
    Wanted,
    describe_missing,
    identify_benchmark,
    wanted_files,
)
from semraft.evaluation.export.submission_record import (
    RECORD,
    digest_pairs,
    method_entries,
    require_resumable,
    write_record,
)
from semraft.inference.api import predict
from semraft.inference.network_objects import open_network_objects
from semraft.inference.requests import network_entries, object_entries
from semraft.models.custom import require_warm_start
from semraft.models.network import FlowNetwork
from semraft.models.running.identity import identify_network
from semraft.models.running.network import carried_forward
from semraft.models.running.settings import Finish, NamedStart, Start, resolve_finish, resolve_settings
from semraft.sample import Flow
from semraft.storage.atomic import write_bytes
from semraft.storage.code_scope import EVALUATION
from semraft.storage.digests import digest
from semraft.storage.identity import Identity
from semraft.storage.output_file import OutputFile
from semraft.storage.output_places import require_output_folder
from semraft.storage.paths import user_path
from semraft.system.files import remove_file, remove_folder
from semraft.system.notices import inform, option, warn
from semraft.system.progress_bar import ProgressBar
from semraft.system.quoting import shell_command

PACKED_BY = {
    "kitti": "",
    "kitti-2012": "",
    "sintel": "bundler/linux-x64/bundler {out}/clean {out}/final {out}/sintel.lzma",
    "spring": "flow_subsampling {out}",
    "viper": "cd {out} && encode_flow_submission",
}
"""The command that packs a submission folder into an archive. Each benchmark provides its own program."""
SINTEL_UPDATES = 32
"""Number of iterations in RAFT's Sintel submission. It applies to weights that store no number."""
KITTI_RANGE_PX = (-512, 65535 / 64 - 512)
"""The values that a KITTI PNG can hold. KITTI's devkit clips flow to this range and keeps it valid."""


def write_submission(
    benchmark: Benchmark,
    model: FlowNetwork,
    root: Path,
    out: Path,
    num_updates: int | None = None,
    start: Literal["as-validated", "zero", "previous"] = "as-validated",
    partial: bool = False,
    *,
    finish: Finish = "as-validated",
    objects: str = "",
    object_options: ObjectOptions = ObjectOptions(),
    max_side: int | None = None,
    car_shape: bool = True,
    overwrite: bool = False,
) -> int:
    """Predict the flow of a benchmark's test frames, write the files, and return their number.

    A KITTI submission is a .zip file. The other benchmarks get a folder, which their own program packs (see
    `packing_command`). An interrupted submission resumes if it is started again with the same arguments.

    Args:
        benchmark: The benchmark. `kitti` stands for `kitti-2012` if `root` holds KITTI 2012.
        root: The folder of the dataset, with the test frames.
        num_updates: Number of flow update iterations. Default: the number stored with the weights; if they
            store none, 32 for Sintel and 24 otherwise.
        start: The initial flow. `previous` warm-starts each pair from the preceding pair of its sequence.
        partial: Whether to accept an incomplete test set, and write the files of the pairs that exist.
        finish: The post-processing, as for `predict`.
        objects: "detect", "decoder", or the files of the objects. It implies the finish "rigid".
        max_side: The working resolution, as for `predict`.
        car_shape: Give each near car among the objects the flow of a car's shape.
        overwrite: Replace an archive that was changed or is another submission.

    Raises:
        ValueError: If the test set is incomplete, `out` is of the wrong kind or holds another submission,
            `previous` is requested for single pairs, or the flow is not finite.
        DamagedFile: If a frame, or the flow file from which a submission resumes, can't be read.
    """
    warn_of_unused(object_options, objects)
    root = user_path(root)
    out = user_path(out)
    benchmark = identify_benchmark(benchmark, root)
    is_kitti = benchmark in KITTI_PAIRS
    folder = _check_output(benchmark, out, overwrite)
    wanted = _find_test_pairs(benchmark, root, partial)
    if num_updates is None and benchmark == "sintel" and not model.has_validation_updates:
        num_updates = SINTEL_UPDATES
    followed = _find_warm_starts(benchmark, model, wanted) if start == "previous" else {}
    cold_start: NamedStart = model.validation_start if start == "previous" else start
    finish = resolve_finish(finish, model.validation_finish, option("objects") if objects else "")
    settings = resolve_settings(
        model, num_updates, start=cold_start, finish=finish, max_side=max_side, car_shape=car_shape
    )
    source = None
    if objects:
        every = dict.fromkeys(path for pair in wanted for path in (pair.image1, pair.image2))
        frames = InputFrames.of_images(every, None, dict.fromkeys(pair.image1 for pair in wanted))
        source = open_network_objects(model, settings, objects, frames, object_options)
        inform(f"objects: {source.description}")
        warn_of_untracked(source.skipped, frames.used)
    request = {
        "benchmark": benchmark,
        "test set": str(root.resolve()),
        **network_entries(identify_network(model, EVALUATION)),
        "objects": object_entries(objects, object_options, source) if objects else None,
        **method_entries(model, settings, is_warm=bool(followed)),
    }
    pairs = digest_pairs(wanted, followed)
    method = digest(request["benchmark"], request["weights"], request["version of the refinement"])
    archive = OutputFile(out, "submission", overwrite, Identity(data={method: [method]}))
    if is_kitti:
        archive.check(creates_folder=True)
    require_resumable(folder, request, pairs)
    is_recorded = False
    flow: Flow | None = None  # The flow of the previous pair, if this call predicted it.
    for file, image1, image2 in ProgressBar(wanted, unit="pair"):
        path = folder / file
        if path.exists():
            flow = None
            continue
        first: Start = cold_start
        if file in followed:
            first = carried_forward(read_flow(folder / followed[file])[0] if flow is None else flow)
        frame1 = read_dataset_image(image1)
        flow = predict(
            model,
            frame1,
            read_dataset_image(image2),
            num_updates,
            top_padding="none" if is_kitti else "half",
            start=first,
            finish=finish,
            max_side=max_side,
            objects=source.instances(image1, frame1) if source else None,
            car_shape=car_shape,
        )
        if not np.isfinite(flow).all():
            raise ValueError(f"the flow of {image1} is NaN or infinite: these weights have diverged")
        if not is_recorded:  # Only a prediction shows that the network accepts the options.
            write_record(folder, request, pairs)
            is_recorded = True
        path.parent.mkdir(parents=True, exist_ok=True)
        if is_kitti:
            write_flow(path, flow.clip(*KITTI_RANGE_PX), encoding="kitti")
        else:
            write_flow(path, flow)
    if source:
        source.finish()
    if is_kitti:
        files = [file for file, _, _ in wanted]
        with archive.writing():
            write_archive(out, folder, files)
        _remove_archived(folder, files)
    return len(wanted)


def _remove_archived(folder: Path, files: Sequence[str]) -> None:
    """Remove the files that are in the archive, and their folder unless it holds any other file."""
    for name in files:
        remove_file(folder / name)
    if all(path.is_dir() or path == folder / RECORD for path in folder.rglob("*")):
        remove_folder(folder)


def _find_test_pairs(benchmark: Benchmark, root: Path, partial: bool) -> list[Wanted]:
    """Return the pairs whose frames exist. Unless `partial` is set, the test set must be complete."""
    wanted = list(wanted_files(benchmark, root))
    if not wanted:
        raise ValueError(f"{root} has no test frames of {benchmark}: docs/weights.md shows the folders")
    if missing := describe_missing(benchmark, wanted):
        problem = f"{root} is not the complete test set of {benchmark}: {missing}"
        if not partial:
            raise ValueError(
                f"{problem}. Unpack all test archives, or pass {option('partial')} for a trial run"
            )
        warn(f"{problem}. The server will not accept this submission")
    elif benchmark == "sintel" and len(wanted) != SINTEL_FILES:
        warn(f"{root} has {len(wanted)} test pairs, but Sintel has {SINTEL_FILES}")
    return [entry for entry in wanted if entry.image1.is_file() and entry.image2.is_file()]


def _check_output(benchmark: Benchmark, out: Path, overwrite: bool) -> Path:
    """Check that a submission can be written, and return the folder of its flow files."""
    is_kitti = benchmark in KITTI_PAIRS
    if (out.suffix == ".zip") != is_kitti:
        raise ValueError(
            f"{out}: a submission to {benchmark} must be {'a .zip file' if is_kitti else 'a folder'}"
        )
    if is_kitti:
        OutputFile(out, "submission", overwrite).check(creates_folder=True)
    folder = folder_of(out)
    require_output_folder(folder)
    return folder


def folder_of(out: Path) -> Path:
    """Return the folder to which the flow files of a submission are written."""
    return out.with_suffix(".files") if out.suffix == ".zip" else out


def _find_warm_starts(benchmark: Benchmark, model: FlowNetwork, wanted: Sequence[Wanted]) -> dict[str, str]:
    """Return for each flow file that continues a sequence the file from whose flow it starts."""
    followed = {
        after.file: before.file
        for before, after in pairwise(wanted)
        # Spring's backward flow starts at the frame where its forward flow ends, but in another folder.
        if before.image2 == after.image1 and Path(before.file).parent == Path(after.file).parent
    }
    if not followed:
        raise ValueError(
            f"{option('start', 'previous')}: the test set of {benchmark} has no consecutive pairs"
        )
    require_warm_start(model)
    return followed


def write_archive(out: Path, folder: Path, files: Sequence[str]) -> None:
    """Write files of a folder to a .zip file without compression, because PNGs are already compressed."""
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        for name in files:
            archive.write(folder / name, name)
    write_bytes(out, packed.getvalue())


def packing_command(benchmark: Benchmark, out: Path) -> str:
    """Return the shell command that packs the folder of a submission, or an empty string for KITTI."""
    return PACKED_BY[benchmark].format(out=shell_command(out))
