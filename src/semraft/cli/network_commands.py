"""The commands `semraft evaluate` and `semraft weights`."""

import sys
from pathlib import Path
from typing import Annotated, Literal

import tyro
from tyro.conf import Positional, UseAppendAction

from semraft.cli import fast_imports
from semraft.cli.frame_options import FlowFlags, FlowOptions, ObjectFlags, check_object_options
from semraft.cli.options import Arch, DatasetName, Json, Kernels, Names, Overwrite, UnscaledMask, print_table
from semraft.config.data import ScoredClasses, Split
from semraft.config.figures import FigureFlags, FigureOptions
from semraft.config.label_models import ObjectOptions
from semraft.runs.find import spell_weights
from semraft.storage.paths import STANDARD_OUTPUT


def evaluate(
    checkpoints: Positional[Annotated[tuple[str, ...], tyro.conf.arg(metavar="WEIGHTS ...")]],
    /,
    dataset: DatasetName,
    root: str = "",
    split: Split = "val",
    pairs: int | None = None,
    prediction: FlowFlags = FlowOptions(),
    start: Literal["as-validated", "zero", "coarse"] = "as-validated",
    json: Annotated[str, tyro.conf.arg(metavar="FILE")] = "",
    per_sample: Annotated[str, tyro.conf.arg(metavar="FILE")] = "",
    damaged: Literal["refuse", "skip"] = "refuse",
    missing: Literal["skip", "refuse"] = "skip",
    held_out: Annotated[str, tyro.conf.arg(metavar="SPLIT")] = "",
    size: Annotated[tuple[int, int] | None, tyro.conf.arg(metavar="HEIGHT WIDTH")] = None,
    photographs: bool = False,
    flow: Annotated[UseAppendAction[tuple[Path, ...]], tyro.conf.arg(metavar="DIR")] = (),
    *,
    out: Annotated[str, tyro.conf.arg(metavar="FILE")] = "",
    ids: Annotated[tuple[str, ...], tyro.conf.arg(metavar="ID ...")] = (),
    objects: Annotated[str, tyro.conf.arg(metavar="PATH|dataset|detect|decoder")] = "",
    arch: Arch = "",
    object_options: ObjectFlags = ObjectOptions(),
    kernels: Kernels = "auto",
    classes: ScoredClasses = "auto",
    overwrite: Overwrite = False,
    unscaled_mask: UnscaledMask = None,
    names: Names = "",
    figure: FigureFlags = FigureOptions(),
) -> None:
    """Score checkpoints, studies, classical methods or existing flow files on a dataset.

    Weights that are scored together get the same settings. Where their stored settings differ, they start
    from zero, are not post-processed, and run the fewest iterations of their architecture.

    A study or a folder of runs gets each variant's mean over seeds and its paired differences, as in its
    report. Only finished runs are scored, each with its own iterations, and the folder is not changed.
    In a folder of other code's checkpoints, the names give the variants, the seeds and the steps.

    Args:
        checkpoints: Weights (a name, a file, a run folder for its last checkpoint, or a plugin's pretrained
            network), a study, a folder of runs or checkpoints, or the baselines zero, constant, farneback
            and dis.
        root: The folder of the dataset.
        split: The split to score. Only `camvid` and `files` have `test`.
        pairs: Score a fixed random subset of this many pairs. Default: all pairs.
        start: The initial flow. coarse starts from the flow of the frames at half their size. Default: the
            value stored with the weights.
        json: Write all metrics to this file, or to standard output with `-`.
        per_sample: Write one row per pair to this CSV file, or to standard output with `-`.
        damaged: What to do with a corrupt pair: `refuse` exits with an error, `skip` lists and drops it.
        missing: What to do with a missing file: `skip` drops the pair, `refuse` exits with an error.
        held_out: Score the pairs that a training run held out. Pass the value of its --data.split.
        flow: A folder of flow files that are named after the first frames (.flo, .pfm, .npy, .npz or KITTI's
            PNG). Repeat the option for several folders. They are refined only with --finish or --objects.
        out: Write tables (.csv, .md or .tex) with each network's parameters and time for a pair, or a figure
            (.pdf, .svg or .png) of each method's flow and error on the pairs of --ids, or on the first pair.
            Without --ids, checkpoints of several steps give a figure of their curves.
        ids: Score only the pairs with these ids, as --per-sample lists them.
        size: Height and width of the scenes of `world` or `shapes`.
        photographs: Render the scenes of `world` with the blur, noise and exposure of a camera.
        objects: The objects that may move: `dataset` for the dataset's labels, masks or detections as for
            `semraft predict`, `detect` to label the frames with a pretrained model, or `decoder` for the
            network's own classes. Implies --finish rigid. By default no labels are used.
        classes: The classes on which a decoder is scored. `auto` matches its classes with the dataset's
            classes, and `common` converts both to the twelve common classes.
    """
    with fast_imports():
        from semraft import runtime
        from semraft.evaluation import evaluate_command, score_table
        from semraft.evaluation.baselines import BASELINES
        from semraft.evaluation.checkpoint_series import order_by_step
        from semraft.evaluation.compared_runs import compare_evaluations, expand_folders
        from semraft.evaluation.paper_files import write_paper_file
        from semraft.evaluation.score_files import ScoreFiles
        from semraft.models.custom import CUSTOM_ARCHITECTURES
        from semraft.models.kernel_choice import use_kernels

    if not checkpoints and not flow:
        checkpoints = (arch,) if arch else tuple(CUSTOM_ARCHITECTURES)
    check_object_options(objects, object_options)
    world, shapes = evaluate_command.synthetic_configs(dataset, size, photographs)
    ordered = order_by_step([spell_weights(name, BASELINES) for name in checkpoints])
    files = ScoreFiles(
        json,
        per_sample,
        [*ordered, *map(str, flow), f"{dataset} {split}", root, objects],
        overwrite,
        out,
        ids,
        figure,
    )
    methods, runs = expand_folders({name: name for name in ordered}, arch, names)
    runtime.keep_freed_memory()
    with use_kernels(kernels):
        evaluations = evaluate_command.score(
            methods,
            dataset,
            root=Path(root) if root else None,
            split=split,
            pairs=pairs,
            damaged=damaged,
            missing=missing,
            held_out=held_out,
            label_table=object_options.label_table,
            flow=flow,
            ids=ids,
            start=start,
            world=world,
            shapes=shapes,
            objects=objects,
            object_options=object_options,
            arch=arch,
            classes=classes,
            files=files,
            compares_runs=runs.has_runs,
            unscaled_mask=unscaled_mask,
            **vars(prediction),
        )
    compared = compare_evaluations(runs, evaluations) if runs.has_runs else None
    table = compared.table() if compared else score_table.table(evaluations)
    if per_sample == STANDARD_OUTPUT:  # The rows do not hold the table's warnings.
        print(table, file=sys.stderr)
    elif json != STANDARD_OUTPUT:
        print(table)
    files.write(evaluations, compared.to_json() if compared else None)
    write_paper_file(files, evaluations, compared)
    for line in files.list_written():
        print(line, file=sys.stderr if STANDARD_OUTPUT in (json, per_sample) else sys.stdout)


def weights(json: Json = False) -> None:
    """List the included weights and the public weights that are downloaded by name."""
    from semraft.cli.weights_table import format_weights
    from semraft.storage.shipped import weights_table

    rows = weights_table()
    if json:
        print_table(rows, json)
    else:
        print(format_weights(rows))
