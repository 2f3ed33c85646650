"""The check, before any training, that validation sets have the pixels which a metric scores."""

from collections.abc import Sequence

from semraft.evaluation.background import readable
from semraft.evaluation.head_scores import CLASS_NAMES
from semraft.evaluation.strata import measure_sample, native_strata
from semraft.evaluation.validate import Validation
from semraft.metrics import ALL, OBJECTS, OF_HEADS, STRATA, split_metric_name
from semraft.ops.class_lists import MAX_NAMED, advise_common_classes
from semraft.runs.schema import condition_of
from semraft.sample import FlowDataset
from semraft.system.notices import join_some


def unavailable_on(metric: str, validation: Validation) -> dict[str, str]:
    """Return a sentence for each validation set that has no ground truth in the region of a flow metric.

    The scores of heads and of iterations depend on the network, and are not checked.
    """
    name, stratum = split_metric_name(metric)
    if name in (*OF_HEADS, "iou_pct") or stratum == ALL or stratum.startswith("iter_"):
        return {}
    return {
        split: f"{metric} cannot be measured on {split}: {reason}"
        for split, (dataset, indices) in validation.items()
        if (reason := _describe_absence(stratum, dataset, indices))
    }


def _describe_absence(stratum: str, dataset: FlowDataset, indices: Sequence[int]) -> str:
    if stratum.startswith("condition_"):
        conditions = sorted(set(filter(None, (condition_of(dataset.pairs[index].id) for index in indices))))
        if stratum.removeprefix("condition_") in conditions:
            return ""
        return f"the conditions of its pairs are {', '.join(conditions) or 'unknown'}"
    classes = dataset.classes
    known = list(dict.fromkeys([*filter(None, native_strata(classes)), *STRATA, *CLASS_NAMES]))
    if stratum not in known:
        choices = join_some([repr(name) for name in known], 3 * MAX_NAMED)
        return f"it has no class or region {stratum!r}; choose from {choices}"
    for sample in readable(dataset, indices, "skip", []):
        record, _ = measure_sample(sample.flow, sample, classes)
        if stratum in record and record[stratum].valid:
            return ""
    reason = f"none of its {len(indices)} pairs has ground-truth flow on {stratum!r}"
    advice = advise_common_classes(classes) if stratum == OBJECTS else ""
    return f"{reason}; {advice}" if advice else reason
