"""Compare variants with others than their references, such as the base and the controls."""

from collections.abc import Iterable, Sequence
from itertools import chain

from semraft.results.analysis.comparability import pair_runs
from semraft.results.analysis.conclusion import judged
from semraft.results.analysis.joint_tests import JointTest, answer_metrics, find_joint_tests
from semraft.results.analysis.paired_effects import compare_variant
from semraft.results.analysis.records import Effect
from semraft.results.analysis.variants import Counted, comparable


def compare_pairs(
    pairs: Iterable[tuple[str, str]], split: str, counted: Counted, metric: str, weighted: Sequence[str]
) -> list[JointTest]:
    """Return the outcome of each pair's first variant against its second. They are corrected together."""
    metrics = list(dict.fromkeys([*answer_metrics(metric), *weighted]))
    effects: list[Effect] = []
    for name, other in dict.fromkeys(pairs):
        runs = pair_runs(counted, name, other)
        if comparable(list(chain(*runs)), split):
            effects += compare_variant(name, other, split, runs, metrics)
    return find_joint_tests(judged(effects, metric), metric, weighted)
