"""Describe the runs that broke or have recovered, and the validation sets that got worse without a break."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence

from semraft.results.analysis.breakdown import Breakdown
from semraft.results.analysis.conclusion import capitalize, list_variants, list_words
from semraft.results.analysis.records import BreakKind, BrokenRun, WorseValidation

PREDICATES: dict[BreakKind, str] = {
    "diverged": "diverged{where}{first} from step {step} on",
    "stopped": "had to be stopped for a finding{first} at step {step}",
    "worse": "got worse{where}{first} from step {step} on",
    "suspected": "may have diverged{where}{first} by step {step}, judging by the validation alone",
    "collapsed": "collapsed{where}{first} by step {step}",
    "recovered": "had a finding in the diagnosis{first} at step {step}, but no clear harm remains",
}


def describe_broken(breakdown: Breakdown, titles: Mapping[str, str]) -> list[str]:
    """Return a sentence for each variant with broken runs. Variants with the same fate share one."""
    return list(_describe(breakdown.broken, breakdown.seeds, titles))


def describe_recovered(breakdown: Breakdown) -> list[str]:
    """Return such sentences for the runs whose errors end well despite their diagnosis."""
    return list(_describe(breakdown.recovered, breakdown.seeds, {}))


def describe_worse_validations(
    breakdown: Breakdown, titles: Mapping[str, str], states_fit: bool
) -> Iterator[str]:
    """Yield a sentence on the validation sets that got worse in the same runs, while the training did not.

    Args:
        states_fit: Whether the answer has already described the training error.
    """
    ending = "." if states_fit else ", but the training error shows no clear rise."
    by_split: dict[str, list[WorseValidation]] = {}
    for entry in breakdown.worse_validations:
        by_split.setdefault(titles.get(entry["split"], entry["split"]), []).append(entry)
    by_runs: dict[str, list[str]] = {}
    for split, entries in by_split.items():
        by_runs.setdefault(_name_runs(entries, breakdown.seeds), []).append(split)
    for runs, splits in by_runs.items():
        sizes = sorted({round(entry["rise_pct"]) for split in splits for entry in by_split[split]})
        size = f"{sizes[0]} to {sizes[-1]}" if len(sizes) > 1 else sizes[0]
        yield f"In {runs}, the error on {list_words(splits)} ends {size} % above its best{ending}"


def _name_runs(entries: Sequence[WorseValidation], seeds: Mapping[str, int]) -> str:
    counts = Counter(entry["variant"] for entry in entries)
    if counts == seeds:
        return "every run" if len(entries) > 1 else "this run"
    by_count: dict[str, list[str]] = {}
    for name, count in counts.items():
        by_count.setdefault(_count_seeds(count, seeds[name]), []).append(name)
    return list_words([_name_seeds(count, names) for count, names in by_count.items()])


def _count_seeds(count: int, total: int) -> str:
    return "the only seed" if total == 1 else f"{count} of {total} seeds"


def _name_seeds(count: str, names: Sequence[str]) -> str:
    return f"{count} of {'each of ' if len(names) > 1 else ''}{list_variants(names)}"


def _describe(
    entries: Iterable[BrokenRun], seeds: Mapping[str, int], titles: Mapping[str, str]
) -> Iterator[str]:
    by_variant: dict[str, list[BrokenRun]] = {}
    for entry in sorted(entries, key=lambda entry: entry["first_step"]):
        by_variant.setdefault(entry["variant"], []).append(entry)
    alike: dict[tuple[str, str], list[str]] = {}
    for name, of_variant in by_variant.items():
        count = _count_seeds(len(of_variant), seeds[name])
        alike.setdefault((count, _describe_fates(of_variant, titles)), []).append(name)
    for (count, fates), names in alike.items():
        yield capitalize(f"{_name_seeds(count, names)} {fates}.")


def _describe_fates(entries: Sequence[BrokenRun], titles: Mapping[str, str]) -> str:
    kinds = dict.fromkeys(entry["kind"] for entry in entries)
    if len(kinds) == 1:
        return _predicate(entries, titles)
    groups = [[entry for entry in entries if entry["kind"] == kind] for kind in kinds]
    return "broke: " + "; ".join(f"{len(group)} {_predicate(group, titles)}" for group in groups)


def _predicate(entries: Sequence[BrokenRun], titles: Mapping[str, str]) -> str:
    steps = {entry["first_step"] for entry in entries}
    splits = dict.fromkeys(titles.get(split, split) for entry in entries for split in entry["splits"])
    return PREDICATES[entries[0]["kind"]].format(
        where=f" on {list_words(list(splits))}" if all(entry["splits"] for entry in entries) else "",
        first=", the first" if len(steps) > 1 else "",
        step=min(steps),
    )
