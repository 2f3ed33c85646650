"""The `semraft data` commands, which synthesize, describe, check and pack datasets."""

import math
from functools import partial
from json import dumps
from pathlib import Path
from typing import Annotated, Literal

import tyro
from tyro.conf import FlagCreatePairsOff, Positional

from semraft.cli.options import DatasetName, Json, Overwrite, StartAgain
from semraft.config import WorldConfig
from semraft.config.data import FlowEncoding, IdTable, Split
from semraft.config.label_models import LabelTable
from semraft.config.ranges import require
from semraft.storage.atomic import trial_folder, write_text
from semraft.storage.identity import Identity, identify_inputs
from semraft.storage.output_file import OutputFile
from semraft.storage.output_places import require_output_folder
from semraft.storage.output_tree import VISIBLE, replace_if_asked
from semraft.system.notices import warn

TRAIN_PAIRS = 100
VAL_PAIRS = 20
VIDEO_FRAMES = 50

Patterns = Annotated[tuple[str, ...], tyro.conf.arg(metavar="PATTERN ...")]


def synthesize(
    root: Positional[Path],
    /,
    layout: Literal["viper", "virtual-kitti", "kitti", "video"],
    train: int = TRAIN_PAIRS,
    val: int = VAL_PAIRS,
    size: Annotated[tuple[int, int], tyro.conf.arg(metavar="HEIGHT WIDTH")] = (288, 960),
    seed: int = 0,
    frames: int = VIDEO_FRAMES,
    overwrite: Overwrite = False,
) -> None:
    """Generate synthetic driving data with exact ground truth, in the layout of a public dataset, or a video.

    Args:
        root: The folder to write to, or the file for a video.
        layout: The dataset whose folders, file names and encodings are used. "video" writes one drive of
            a dashcam, with its true camera and labels beside it as NAME.camera.yaml and NAME.labels.json.
        train: Number of training pairs.
        val: Number of validation pairs.
        size: Height and width of the frames in pixels.
        seed: Random seed of the synthetic scenes.
        frames: Number of frames of a video.
    """
    if layout == "video":
        for flag, value, default in (("--train", train, TRAIN_PAIRS), ("--val", val, VAL_PAIRS)):
            if value != default:
                warn(f"{flag} has no effect on a video: --frames sets its length")
        _synthesize_drive(root, frames, size, seed, overwrite)
        return
    from semraft.data.synthetic.world.export import synthesize as write

    if frames != VIDEO_FRAMES:
        warn(f"--frames has no effect with --layout {layout}: --train and --val set the number of pairs")
    write(root, layout, train=train, val=val, size=size, seed=seed, overwrite=overwrite)
    print(f"data: {root}")


def _synthesize_drive(video: Path, frames: int, size: tuple[int, int], seed: int, overwrite: bool) -> None:
    from semraft.data.cameras.camera_file import format_camera
    from semraft.data.frames.encoders import ENCODER_OPTIONS, choose_codec
    from semraft.data.synthetic.world.drive import write_video

    codec = choose_codec(video)
    output = OutputFile(
        video,
        "data",
        overwrite,
        Identity(data=identify_inputs([repr((frames, size, seed))], video)),
        argument="",
    )
    output.check(creates_folder=True)
    with output.writing():
        truth = write_video(video, codec, ENCODER_OPTIONS[codec], frames=frames, size=size, seed=seed)
    print(f"video: {video}")
    for name, suffix, text in (
        ("camera", ".camera.yaml", format_camera(truth.camera)),
        ("labels", ".labels.json", dumps(truth.labels)),
    ):
        beside = output._replace(path=video.with_suffix(suffix), replaces_others=True)
        if not overwrite and (obstacle := beside.describe_obstacle()):
            warn(f"{beside.path} {obstacle}, so it stays: --overwrite replaces it by this video's {name}")
            continue
        with beside.writing() as path:
            write_text(path, text)
        print(f"{name}: {path}")
    print(f"true speed: {truth.speed_m_s:.1f} m/s ({3.6 * truth.speed_m_s:.0f} km/h)")


def check(
    root: Positional[str] = "",
    /,
    *,
    dataset: DatasetName,
    split: Split = "train",
    pairs: int = 50,
    read: int | None = None,
    label_table: LabelTable = None,
    json: Json = False,
) -> int:
    """Check a dataset for missing and corrupt files, and test whether flow and labels fit the images.

    Args:
        root: The folder of the dataset.
        split: The split to check.
        pairs: Number of pairs for the alignment test.
        read: Number of evenly spaced pairs to read. Default: all pairs, which finds every corrupt file.
        json: Print JSON instead of text. Its `bad_ids` are the ids of all unusable pairs.
    """
    from semraft.data import kind_of, open_dataset
    from semraft.data.checks.check import as_text, check_dataset
    from semraft.data.checks.own_splits import check_splits
    from semraft.system.progress_bar import ProgressBar

    where = Path(root) if root else None
    flow_dataset = open_dataset(
        dataset, where, split, WorldConfig(), label_table=label_table, may_be_empty=True
    )
    report = check_dataset(
        flow_dataset, alignment_pairs=pairs, read_pairs=read, progress=partial(ProgressBar, unit="pair")
    )
    if kind_of(dataset) == "files" and where is not None:
        report = check_splits(report, flow_dataset, where, label_table, read)
    print(dumps(report.to_json(), indent=2) if json else as_text(report))
    return 0 if report.sound else 1


def describe(
    folder: Positional[Path],
    /,
    out: Path | None = None,
    *,
    frames: Patterns = (),
    flow: Patterns = (),
    labels: Patterns = (),
    instances: Patterns = (),
    occlusion: Patterns = (),
    valid: Patterns = (),
    invalid: Patterns = (),
    ignore: Patterns = (),
    label_table: IdTable | None = None,
    label_channel: Literal["red", "green", "blue"] | None = None,
    instance_channels: tuple[Literal["red", "green", "blue", "alpha"], ...] = (),
    encoding: FlowEncoding | None = None,
    flow_scale: Annotated[tuple[float, float], tyro.conf.arg(metavar="U V")] = (1.0, 1.0),
    zeros: Literal["valid", "unknown"] | None = None,
    bits: int | None = None,
    stills: FlagCreatePairsOff[bool] = False,
    consecutive: FlagCreatePairsOff[bool] = False,
    overwrite: StartAgain = False,
) -> None:
    """Describe a folder of your own frames, and write pairs.csv and classes.csv for the `files` dataset.

    Each finding is printed with its certainty and its evidence. Tables that you have edited are kept. Use
    the options to state what was not found or was guessed wrongly, or edit the tables. A PATTERN is a
    subfolder, a quoted glob such as '*_occ.png', or the name of a series as it is printed.

    Args:
        folder: A folder with frames in any layout, and optionally with flow, labels and masks, such as the
            export of a labeling tool.
        out: The folder to write the tables to. Default: the described folder.
        frames: The files that are the frames.
        flow: The files that hold the ground-truth flow.
        labels: The class labels: PNG images, or the JSON files of COCO or Labelme.
        instances: The images that hold the instance ids.
        occlusion: The masks that are nonzero where a pixel is occluded in the second frame.
        valid: The masks that are nonzero where the flow is known.
        invalid: The masks that are nonzero where the flow is unknown.
        ignore: Files to leave out.
        label_table: The public table of the label ids. Default: recognize it, or list the ids as unknown.
        label_channel: The color channel that holds the label ids.
        instance_channels: The color channels that hold the instance ids, the most significant first.
        encoding: The encoding of the flow files. Default: the encoding that explains the frames best.
        flow_scale: Factors that convert the stored u and v to pixels, with u to the right and v down.
        zeros: Whether a flow of exactly 0 is true, or stands for unknown flow. Flow with many zeros needs it.
        bits: The number of bits that 16-bit frames use. Default: inferred from their largest value.
        stills: List each labeled image as a still image, which trains only the segmentation decoder.
        consecutive: Pair labeled frames by their numbers, even if they look too different for flow.
    """
    from semraft.data.describe import description
    from semraft.data.describe import folder as described
    from semraft.data.describe.stated import Stated
    from semraft.data.files.flow_units import FlowUnits

    is_usable = all(0 < abs(factor) < math.inf for factor in flow_scale)
    require(is_usable, "flow-scale", flow_scale, "two nonzero numbers")
    require(bits is None or 8 <= bits <= 16, "bits", bits, "8 to 16")
    if stills and (consecutive or flow):
        raise ValueError(f"--stills and --{'flow' if flow else 'consecutive'} exclude each other: omit one")
    stated = Stated(
        patterns={
            "frames": frames,
            "flow": flow,
            "labels": labels,
            "instances": instances,
            "occlusion": occlusion,
            "valid": valid,
            "invalid": invalid,
            "ignore": ignore,
        },
        label_table=label_table,
        label_channel=label_channel or "",
        instance_channels=tuple(dict.fromkeys(instance_channels)),
        units=FlowUnits(encoding, flow_scale) if encoding or flow_scale != (1, 1) else None,
        bits=bits,
        zeros=zeros,
        stills=stills if stills or consecutive else None,
    )
    where = out or folder
    if not folder.is_dir():
        raise ValueError(f"{folder} is not a folder: pass the folder that holds the frames")
    require_output_folder(where)
    with description.writing_tables(folder, where, overwrite), trial_folder(where):
        findings = described.describe(folder, stated)
        written = description.write(findings, where)
    print(description.as_text(findings, where))
    print(f"tables: {' '.join(map(str, written))}")


def pack(
    root: Positional[Path],
    /,
    *,
    dataset: DatasetName,
    out: Path,
    split: tuple[Split, ...] = ("train", "val"),
    images: Literal["pixels", "files"] = "pixels",
    workers: int = 2,
    damaged: Literal["refuse", "skip"] = "refuse",
    label_table: LabelTable = None,
    overwrite: StartAgain = False,
) -> None:
    """Copy a dataset into a pack, which training reads several times faster.

    A pack can be used wherever the dataset's folder is expected, and gives bit-identical samples. If packing
    is interrupted, the same command completes it.

    Args:
        root: The folder of the dataset.
        out: The folder for the pack.
        split: The splits to pack. Include every split that will be read from this pack.
        images: Store images as `pixels`, or as `files`, which need a fifth of the space but are half as fast.
        workers: Number of threads that read and pack pairs.
        damaged: What to do with a corrupt pair: `refuse` exits with an error, `skip` drops and reports it.
    """
    from semraft.data import open_dataset
    from semraft.data.checks.requirements import refuse_doubtful_table
    from semraft.data.checks.zeros import refuse_unknown_zeros
    from semraft.data.files.packed import pack as write
    from semraft.sample import FlowDataset
    from semraft.system.progress_bar import ProgressBar

    def source(name: str) -> FlowDataset:
        flow_dataset = open_dataset(
            dataset, root, name, WorldConfig(), label_table=label_table, may_be_empty=True
        )
        if label_table is None:
            refuse_doubtful_table(flow_dataset)
        refuse_unknown_zeros(flow_dataset)
        return flow_dataset

    bar = partial(ProgressBar, unit="pair")
    request = partial(
        write, source, root, out, split, images=images, workers=workers, damaged=damaged, progress=bar
    )
    counts = replace_if_asked(request, out, VISIBLE, overwrite, [root])
    print(f"pack: {out} ({', '.join(f'{count} {name} pairs' for name, count in counts.items())})")
