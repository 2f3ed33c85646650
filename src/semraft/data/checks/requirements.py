"""Checks that a run's data has usable files, the correct label table, and the required labels."""

from collections.abc import Iterable

from semraft.config import Conditioning
from semraft.data.labels.label_tables import contradiction, count_ids, label_files
from semraft.sample import DamagedFile, FlowDataset
from semraft.system.notices import option


def refuse_problems(dataset: FlowDataset, damaged: str, missing: str, prefix: str = "") -> None:
    """Raise DamagedFile if a dataset has corrupt or missing files that may not be skipped.

    `damaged` and `missing` are "refuse" or "skip". `prefix` is the start of their options in the message.
    Missing files are normal in VIPER, where the second frame of some pairs was never published.
    """
    for is_missing, choice, name in ((False, damaged, "damaged"), (True, missing, "missing")):
        bad = [problem for problem in dataset.problems if (problem.kind == "missing") is is_missing]
        if bad and choice == "refuse":
            remedy = option(prefix.removeprefix("--") + name, "skip")
            raise DamagedFile(
                bad[0].path,
                f"{bad[0].kind} {bad[0].detail} ({len(bad)} such files in {dataset.name} {dataset.split}): "
                f"`semraft data check` lists them, and {remedy} skips their pairs",
            )


def doubtful_table(dataset: FlowDataset) -> str:
    """Return a warning if the label files clearly follow another label table, or else an empty string."""
    line = contradiction(count_ids(label_files(dataset)), dataset.label_table)
    return line and f"{dataset.name} {dataset.split}: {line}"


def refuse_doubtful_table(dataset: FlowDataset) -> None:
    """Raise a ValueError if the label files clearly follow another label table than the one in use."""
    if line := doubtful_table(dataset):
        raise ValueError(line)


def require_labels(conditioning: Conditioning, datasets: Iterable[FlowDataset]) -> None:
    """Raise a ValueError if the network is conditioned on ground-truth labels and a dataset lacks them."""
    for dataset in datasets:
        missing = [name for name in ("labels1", "labels2") if name not in dataset.provides]
        if conditioning == "truth" and missing:
            raise ValueError(
                f"a network conditioned on ground-truth labels needs {' and '.join(missing)}, which dataset "
                f"{dataset.name!r} ({dataset.split}) does not have: leave it out, or train with "
                f"{option('model.conditioning', 'decoder')}"
            )
