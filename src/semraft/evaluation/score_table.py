"""The table that `semraft evaluate` prints."""

from collections.abc import Iterator, Mapping
from itertools import chain

from semraft.evaluation.evaluate import Evaluation
from semraft.metrics import CONSISTENCY, COVERED_F1, IOU_PREFIX, METRICS, MIOU, OBJECTS
from semraft.ops.class_lists import advise_common_classes
from semraft.runs.scores import head_texts
from semraft.sample.datasets import count_text
from semraft.system.notices import join_some

SHOWN = ("epe", "epe_image_mean", "1px", "3px", "5px", "fl", "wauc")
"""The columns of the printed table. The other metrics are written only to files."""
MAX_NAMED = 10
FEWER_FRAC = 0.98
"""An earlier iteration is reported as better if its EPE is below this fraction of the final EPE."""
_SINTEL_SETTING = "with 32 iterations, as with --num-updates 32"
PUBLISHED = {
    "kitti": "RAFT 5.02 px, Fl 17.5 %; RAFT small 7.66 px, Fl 25.3 % (EPE as the mean over pairs)",
    "sintel": f"RAFT 1.44 px; RAFT small 2.12 px ({_SINTEL_SETTING})",
    "sintel-final": f"RAFT 2.79 px; RAFT small 3.28 px ({_SINTEL_SETTING})",
}
"""Published scores of RAFT weights that were trained on FlyingChairs and FlyingThings3D, on all pairs with
ground truth. The source is torchvision's documentation of the weights C_T_V1."""
KITTI_2012_SCORES = {"Out-All": "outliers_3px_pct_image_mean", "Out-Noc": "outliers_3px_pct_image_mean_noc"}
NO_FLOW = "flow: not measured, because no pair has ground-truth flow"
FUSED = (
    "the network's flow is fused with a classical flow (DIS); --start zero --finish none scores only the "
    "network"
)


def table(evaluations: dict[str, Evaluation]) -> str:
    """Format the scores of the flow and the heads, followed by the strata if there is only one checkpoint."""
    first = next(iter(evaluations.values()))
    has_flow = bool(first.metrics["valid"])
    lines = [_title(first)]
    if has_flow:
        lines += _flow_rows(evaluations)
        if first.dataset == "kitti-2012":
            lines += [_kitti_2012_line(name, of) for name, of in evaluations.items()]
        lines += _object_lines(evaluations)
    else:
        lines.append(NO_FLOW)
    lines += [f"! {text}" for text in _warnings(evaluations)]
    if not first.is_generated and (published := PUBLISHED.get(first.dataset)):
        lines.append(f"  published for all training pairs, trained on other data: {published}")
    if has_flow:
        lines += [f"  {name}: {METRICS[name].formula}, {METRICS[name].unit}" for name in SHOWN]
    if first.is_generated:
        lines.append(f"  the frames are generated, and only have the layout of {first.dataset}")
    lines += _skipped_lines(first)
    for name, of in evaluations.items():
        if heads := _head_lines(of):
            lines += ["", f"heads of {name}:", *heads]
        elif not has_flow:
            lines.append(f"! {name}: nothing was measured; the mIoU needs a decoder and labeled pixels")
    if has_flow and len(evaluations) == 1:
        lines += _strata_lines(first)
    return "\n".join(lines)


def _title(evaluation: Evaluation) -> str:
    scored = count_text(len(evaluation.per_sample), evaluation.stills)
    skipped = f", {len(evaluation.skipped)} skipped" if evaluation.skipped else ""
    return f"{evaluation.dataset} {evaluation.split}, {scored}{skipped}"


def _flow_rows(evaluations: dict[str, Evaluation]) -> list[str]:
    evaluations = {name + of.finish_mark: of for name, of in evaluations.items()}
    width = max(map(len, evaluations))
    lines = [" " * width + "".join(f"{name:>15}" for name in (*SHOWN, "iterations", "precision"))]
    for name, of in evaluations.items():
        row = "".join(f"{of.metrics[metric]:15.4f}" for metric in SHOWN)
        lines.append(f"{name:{width}}{row}{of.num_updates or '-':>15}{of.precision or '-':>15}")
    return lines


def _kitti_2012_line(name: str, evaluation: Evaluation) -> str:
    metrics = evaluation.metrics
    scores = [f"{title} {metrics[key]:.4f} %" for title, key in KITTI_2012_SCORES.items() if key in metrics]
    return f"  KITTI 2012's outliers (e > 3 px, mean over pairs), {name}: {', '.join(scores)}"


def _object_lines(evaluations: dict[str, Evaluation]) -> list[str]:
    """Format the errors on people and vehicles, which are too few pixels to show in the overall scores."""
    title = f"  on people and vehicles ({OBJECTS})"
    lines = [
        f"{title}, {name}: epe {of.metrics['epe_objects']:.4f}, fl {of.metrics['fl_objects']:.4f}"
        for name, of in evaluations.items()
        if "epe_objects" in of.metrics
    ]
    if lines:
        return lines
    reason = f"{title}: not measured, because no pixel with ground truth is labeled as one"
    advice = advise_common_classes(next(iter(evaluations.values())).native_classes)
    return [f"{reason}: {advice}" if advice else reason]


def list_warnings(evaluations: dict[str, Evaluation]) -> list[str]:
    """List the warnings of the printed table for a file, with the number of pairs that it leaves out."""
    skipped = next(iter(evaluations.values())).skipped
    return [*_warnings(evaluations), *[f"Pairs that could not be scored: {len(skipped)}."] * bool(skipped)]


def _warnings(evaluations: dict[str, Evaluation], run_names: Mapping[str, str] = {}) -> list[str]:
    """List the settings and circumstances that a reader must know to interpret the scores."""
    texts = {key: [*_circumstances(key, of), *_geometry_texts(of)] for key, of in evaluations.items()}
    for key, of in evaluations.items():
        texts[key] += [FUSED] * (of.finish == "fused" and len(evaluations) > 1)
        texts[key] += filter(None, [*of.class_notes, of.mostly_ignored] if run_names else ())
    common = next((of.common_settings for of in evaluations.values() if of.common_settings), "")
    advice = "pass other values, or evaluate each by itself"
    settings = f"the weights store different settings, so all are scored with {common}; {advice}"
    return [*[settings] * bool(common), *_state_once(texts, run_names)]


def remarks_on_runs(evaluations: dict[str, Evaluation], run_names: Mapping[str, str]) -> list[str]:
    """List the settings and the warnings of a table of runs, given the name of each run's evaluation."""
    settings = {
        key: [f"iterations: {of.num_updates}, precision: {of.precision}"]
        for key, of in evaluations.items()
        if of.num_updates
    }
    first = next(iter(evaluations.values()))
    lines = [] if first.metrics["valid"] else [NO_FLOW]
    lines += [f"  {text}" for text in _state_once(settings, run_names)]
    return [*lines, *(f"! {text}" for text in _warnings(evaluations, run_names)), *_skipped_lines(first)]


def _state_once(texts: Mapping[str, list[str]], run_names: Mapping[str, str]) -> Iterator[str]:
    """Yield each distinct text behind the names of the evaluations that have it."""
    for text in dict.fromkeys(chain(*texts.values())):
        keys = [key for key in texts if text in texts[key]]
        names = [run_names.get(key, key) for key in keys]
        if len(run_names) > 1 and run_names.keys() <= set(keys):
            names = ["every run", *(key for key in keys if key not in run_names)]
        yield f"{join_some(names, MAX_NAMED)}: {text}"


def _skipped_lines(evaluation: Evaluation) -> list[str]:
    return [
        f"  skipped {problem.pair_id}: {problem.path}: {problem.kind}, {problem.detail}"
        for problem in evaluation.skipped
    ]


def _circumstances(name: str, evaluation: Evaluation) -> Iterator[str]:
    if evaluation.like_zero_flow and name != "zero":
        yield evaluation.like_zero_flow
    yield from filter(
        None, [evaluation.training_overlap, evaluation.unlike_validation, evaluation.mask_factor]
    )
    if evaluation.max_side is not None:
        yield f"predicted with --max-side {evaluation.max_side}, and scored at the full size"
    if missing := int(evaluation.metrics["non_finite"]):
        yield f"{missing} valid pixels have no finite flow and count as an infinite error"


def _head_lines(evaluation: Evaluation) -> list[str]:
    """Format the main scores of the heads, followed by their details."""
    metrics = evaluation.metrics
    lines = [f"  {text}" for text in head_texts(metrics | dict.fromkeys(evaluation.substitutes, 1.0))]
    if COVERED_F1 in metrics:
        lines.append("    These are means over pairs, on the valid pixels whose match lies inside frame 2.")
    if pooled := [f"{key} {score:.1f}" for key, score in metrics.items() if key.startswith("occlusion_f1")]:
        lines.append(f"    Pooled over all pixels, which may leave the frame: {', '.join(pooled)}")
    if MIOU in metrics:
        named = [f"{key} {metrics[key]:.1f}" for key in (MIOU, CONSISTENCY) if key in metrics]
        lines.append(f"    As named in logs and JSON files: {', '.join(named)}")
        lines += ["", *_class_lines(evaluation)]
    return lines


def _class_lines(evaluation: Evaluation) -> list[str]:
    """Format the IoU of each class, and what a reader must know about the classes."""
    width = max([16, *(len(name) + 1 for name in evaluation.class_names)])
    lines = [f"  {'class':{width}}{'IoU, %':>7}"]
    for name in evaluation.class_names:
        iou = evaluation.metrics.get(IOU_PREFIX + name)
        text = " not in the ground truth" if iou is None else f"{iou:7.1f}"
        lines.append(f"  {name:{width}}{text}")
    if evaluation.class_notes:
        lines.append("! The decoder and the labels have different classes:")
        lines += [f"    {note}" for note in evaluation.class_notes]
    if evaluation.mostly_ignored:
        lines.append(f"! {evaluation.mostly_ignored}")
    return lines


def _strata_lines(evaluation: Evaluation) -> list[str]:
    """Format the errors by stratum and by iteration."""
    metrics = evaluation.metrics
    strata = [name.removeprefix("valid_") for name in metrics if name.startswith("valid_")]
    width = max([22, *map(len, strata)])
    lines = ["", f"{'by stratum':{width}}  {'epe':>10}{'fl':>10}{'1px':>10}{'pixels':>12}"]
    for stratum in strata:
        row = "".join(f"{metrics[f'{metric}_{stratum}']:10.4f}" for metric in ("epe", "fl", "1px"))
        lines.append(f"  {stratum:{width}}{row}{metrics[f'valid_{stratum}']:12.0f}")
    if steps := [value for name, value in metrics.items() if name.startswith("epe_iter_")]:
        finish = {"fused": "fused", "rigid": "refined"}.get(evaluation.finish or "")
        last = f", the last one {finish}" if finish else ""
        lines += ["", f"epe by iteration{last}: {' '.join(f'{epe:.3f}' for epe in steps)}"]
        if min(steps) < FEWER_FRAC * steps[-1]:
            count = steps.index(min(steps)) + 1
            lines.append(
                f"! {len(steps)} iterations are worse than {count}: {steps[-1]:.3f} px after the last, "
                f"{min(steps):.3f} px with --num-updates {count}"
            )
    return lines


def _geometry_texts(evaluation: Evaluation) -> Iterator[str]:
    """Describe how the scene's geometry refined the flow, and with which objects, if it did."""
    if evaluation.finish != "rigid" or evaluation.stills >= len(evaluation.per_sample):
        return
    start = "DIS (--fast), " if evaluation.fast else ""
    objects = evaluation.objects or "none"
    text = f"{start}refined with the scene's geometry (--finish rigid); objects: {objects}"
    if count := len(evaluation.unrefined):
        text += f"; {count} of {len(evaluation.per_sample)} pairs show no rigid scene and are not refined"
    yield text
