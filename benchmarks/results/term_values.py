"""Print the value of loss terms on the ground truth and on wrong flows, for docs/reference/losses.md.

python -m benchmarks.results.term_values
"""

import statistics

import torch

import semraft
from semraft.config import parse_term
from semraft.losses.objective import term_values

SCENES = 20
TERMS = (
    *("semantic-v1:1", "smoothness:1,order=1", "smoothness:1,order=2", "gradient-matching:1"),
    *("boundary-weight:1", "motion-model:1,boundary=instance", "label-warp:1", "label-distance:1"),
    *("signed-distance:1", "census:1"),
)
FLOWS = ("ground truth", "zero", "x 0.9", "+ 2 px", "1 px noise")


def main() -> None:
    dataset, generator = semraft.open_dataset("world", split="val"), torch.Generator().manual_seed(0)
    values: dict[str, list[list[float]]] = {term: [] for term in TERMS}
    for index in range(SCENES):
        batch = semraft.collate([dataset[index]])
        shift, noise = (
            torch.tensor([2.0, 0]).view(1, 2, 1, 1),
            torch.randn(batch.flow.shape, generator=generator),
        )
        flows = [batch.flow, 0 * batch.flow, 0.9 * batch.flow, batch.flow + shift, batch.flow + noise]
        for term, rows in values.items():
            losses = term_values(parse_term(term), semraft.Prediction(flows=flows), batch, batch.trusted())
            rows.append(losses.tolist())
    print(f"| term | {' | '.join(FLOWS)} |\n{'| --- ' * (len(FLOWS) + 1)}|")
    for term, rows in values.items():
        means = (f"{statistics.mean(column):.3f}" for column in zip(*rows, strict=True))
        print(f"| `{term.replace(':1', '')}` | {' | '.join(means)} |")


if __name__ == "__main__":
    main()
