"""The introduction of a report, which states the question and the setup.

The setup is derived from the configurations of the runs. Unlike a text written by hand, it stays true when
options on the command line change a study.
"""

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from semraft.config.architectures import architecture_of
from semraft.config.per_dataset import parse_mixture
from semraft.results.analysis.conclusion import MAX_LISTED, capitalize, counted, list_words
from semraft.results.analysis.metric_names import metric_label
from semraft.results.analysis.records import JointComparison
from semraft.results.analysis.runs import Run
from semraft.results.analysis.variants import differences, quoted
from semraft.runs.schema import TRAIN_SUFFIX

_DATASETS = {"world": "synthetic driving scenes", "shapes": "synthetic shapes", "files": "custom files"}
_SETTINGS = {"loss": "the loss", "model": "the network", "data": "the data", "optim": "the optimization"}


def title_generated(generated: Mapping[str, bool]) -> dict[str, str]:
    """Return a title for each validation set whose frames are generated, given that fact for every set."""
    needs_name = len(generated) > 1 or not all(split.endswith("val") for split in generated)
    return {split: f"generated {f'{split} ' * needs_name}frames" for split in generated if generated[split]}


def default_question(about: str, references: Mapping[str, str]) -> str:
    """Generate a default question for a comparison. Return an empty string if nothing is compared.

    Args:
        about: The description of the study. If it begins with a question, that question is returned.
        references: The variant that each variant is compared with.
    """
    question, mark, _ = about.partition("?")
    if mark:
        return f"{capitalize(question)}?"
    if not references:
        return ""
    names = [quoted(name) for name in references]
    bases = {quoted(name) for name in references.values()}
    subject = list_words(names, "or") if len(names) <= MAX_LISTED else f"any of {len(names)} variants"
    return f"Is {subject} better than {bases.pop() if len(bases) == 1 else 'its reference'}?"


def describe_setup(
    groups: Mapping[str, Sequence[Run]],
    metric: str,
    outcomes: Sequence[JointComparison],
    titles: Mapping[str, str],
) -> str:
    """Describe what the runs share, how the variants differ, which metric decides, and what is scored."""
    runs = [run for group in groups.values() for run in group]
    if any(run.is_foreign for run in runs):
        members = (
            f"{quoted(name)}: {', '.join(run.name for run in group)}" for name, group in groups.items()
        )
        return f"The names of the files give the variants and their runs ({'; '.join(members)})."
    # The training frames come from the dataset of a validation set, but not from that set.
    datasets = _DATASETS | {
        (name := split.removesuffix("-val")): title.replace(split, name) for split, title in titles.items()
    }
    varying = differences(runs)
    shared = {field: value for field, value in runs[0].config.items() if field not in varying}
    words = ["Each run" if len(runs) > 1 else "The run", _describe_start(runs, shared)]
    if steps := shared.get("optim.steps"):
        words.append(_describe_steps(steps, shared.get("start_step", 0)))
    if mixture := shared.get("data.train"):
        words.append(f"on {list_words([datasets.get(name, name) for name, _ in parse_mixture(mixture)])}")
    text = " ".join(words)
    if limits := list(_describe_supervision(runs[0], shared)):
        text += f", with {list_words(limits)}"
    sets = {split: run for run in runs for split in run.splits}
    named = [f"{split} ({_describe_split(run, split, datasets)})" for split, run in sets.items()]
    which = (
        "scores" if all(run.is_flow_frozen for run in runs) else "endpoint error (EPE) and the other scores"
    )
    scores = f" The {which} are from {list_words(named)}." if named else ""
    if len(groups) == 1:
        return f"{text}.{scores}"
    fields = differences([group[0] for group in groups.values()]).keys() - {"recipe"}
    settings = sorted({_SETTINGS.get(field.partition(".")[0], field) for field in fields})
    differ = f"differ in {list_words(settings)}" if settings else "have the same settings"
    decides = f", and {_describe_deciding(metric, outcomes)}" if outcomes else ""
    return f"{text}; the {len(groups)} variants {differ}{decides}.{scores}"


def _describe_steps(steps: int, start_step: int) -> str:
    if not start_step:
        return f"for {counted(steps, 'step')}"
    return f"after step {start_step} of a schedule of {steps} steps, with estimated optimizer moments,"


def _describe_deciding(metric: str, outcomes: Sequence[JointComparison]) -> str:
    """Name the metric that decided, which is the overall EPE wherever the chosen metric is missing."""
    deciding = {outcome["metric"] for outcome in outcomes}
    if metric not in deciding:
        return f"the overall EPE decides, because the {metric_label(metric)} is not available"
    fallback = " where it is available, and otherwise the overall EPE" if len(deciding) > 1 else ""
    return f"the deciding metric is {metric_label(metric)}{fallback}"


def _describe_split(run: Run, split: str, datasets: Mapping[str, str]) -> str:
    """Explain the name of a validation set, as in "48 held-out pairs of synthetic driving scenes"."""
    name = split.removesuffix("-val").removesuffix(TRAIN_SUFFIX)
    kind = "training pair" if split.endswith(TRAIN_SUFFIX) else "validation pair"
    pairs = len(run.validation(split).get("ids", ()))
    return f"{counted(pairs, kind) if pairs else kind + 's'} of {datasets.get(name, name)}"


def _describe_start(runs: Sequence[Run], shared: Mapping[str, Any]) -> str:
    network = architecture_of(str(shared.get("model.arch", "network"))).title
    weights = {run.config.get("model.weights") or "" for run in runs}
    if all(run.is_flow_frozen for run in runs):
        return f"trains only the heads of a frozen {network}"
    if "" in weights:
        return f"trains {network} from scratch" if len(weights) == 1 else f"trains {network}"
    if weights == {"small"}:
        return f"fine-tunes the included {network}"
    return f"fine-tunes {network} from {Path(weights.pop()).name if len(weights) == 1 else 'a checkpoint'}"


def _describe_supervision(run: Run, shared: Mapping[str, Any]) -> Iterator[str]:
    """Yield the ways in which the training data or its ground truth is restricted in all runs."""
    if pairs := shared.get("data.train_pairs"):
        sizes = [entry.get("pairs", pairs) for entry in run.environment.get("data", {}).get("train", ())]
        yield f"only {counted(min(pairs, max(sizes, default=pairs)), 'training pair')} per dataset"
    if shared.get("data.truth") == "static":
        yield "the ground truth of moving objects hidden"
    if (fraction := shared.get("data.truth_frac", 1)) < 1:
        yield f"ground truth for only {100 * fraction:g} % of the pairs"
    if conditions := shared.get("data.no_truth_in"):
        yield f"the ground truth of {list_words(conditions)} scenes hidden"
    if datasets := shared.get("data.pictures_only"):
        yield f"only the images of {list_words([_DATASETS.get(name, name) for name in datasets])}"
