"""Describe the runs that broke or have recovered: their variant, their number and their first step."""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from semraft.results.analysis.breakdown import Breakdown
from semraft.results.analysis.conclusion import capitalize, list_variants, list_words
from semraft.results.analysis.records import BreakKind, BrokenRun

PREDICATES: dict[BreakKind, str] = {
    "diverged": "diverged{where}{first} from step {step} on",
    "stopped": "had to be stopped for a fault{first} from step {step} on",
    "worse": "got worse{where}{first} from step {step} on",
    "suspected": "may have diverged{where}{first} by step {step}, judging by the variant's own errors",
    "recovered": "had a finding in the diagnosis{first} at step {step}, but no clear harm remains",
}


def describe_broken(breakdown: Breakdown, titles: Mapping[str, str]) -> list[str]:
    """Return a sentence for each variant with broken runs. Variants with the same fate share one."""
    return list(_describe(breakdown.broken.values(), breakdown.seeds, titles))


def describe_recovered(breakdown: Breakdown) -> list[str]:
    """Return such sentences for the runs whose errors end well despite their diagnosis."""
    return list(_describe(breakdown.recovered, breakdown.seeds, {}))


def _describe(
    entries: Iterable[BrokenRun], seeds: Mapping[str, int], titles: Mapping[str, str]
) -> Iterator[str]:
    by_variant: dict[str, list[BrokenRun]] = {}
    for entry in sorted(entries, key=lambda entry: entry["first_step"]):
        by_variant.setdefault(entry["variant"], []).append(entry)
    alike: dict[tuple[str, str], list[str]] = {}
    for name, own in by_variant.items():
        count = "the only seed" if seeds[name] == 1 else f"{len(own)} of {seeds[name]} seeds"
        alike.setdefault((count, _describe_fates(own, titles)), []).append(name)
    for (count, fates), names in alike.items():
        yield capitalize(f"{count} of {'each of ' if len(names) > 1 else ''}{list_variants(names)} {fates}.")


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
