"""Draw the figure of docs/divergence.md from the folder of the study `collapse`. This needs matplotlib.

python -m benchmarks.results.collapse_tables studies/collapse
python -m benchmarks.tools.divergence_picture studies/collapse
"""

import argparse
from pathlib import Path

import numpy as np
from benchmarks.results import collapse
from benchmarks.results.collapse_tables import RESULTS, VARIANTS, load
from matplotlib.axes import Axes
from matplotlib.figure import Figure

import semraft
from semraft.results.diagnosis.upsampling import TOP_LOGIT

COLORS = dict(zip(VARIANTS, ("#777777", "#0072b2", "#009e73", "#d55e00"), strict=True))
RUN = "v1-half-softmax-seed1"
STEPS = (48, 240)
"""A validation before the collapse, and the last one."""
CLOSE_UP = np.s_[8:-8, 8:-8]


def draw_curves(errors: Axes, logits: Axes) -> None:
    """Draw one line for each run."""
    for run in load("collapse"):
        color = COLORS[run["variant"]]
        label = VARIANTS[run["variant"]] if run["seed"] == 1 else None
        errors.plot(run["steps"], run["validation"], color=color, label=label, linewidth=1.3)
        logits.plot(np.arange(len(run[TOP_LOGIT])) + 1, run[TOP_LOGIT], color=color, linewidth=1)
    errors.set(ylabel="validation EPE, px")
    errors.set_title("Three seeds of each loss and softmax, sped up", loc="left", fontsize=10)
    errors.legend(frameon=False, ncols=2, fontsize=8.5, loc="upper left")
    errors.margins(y=0.25)
    errors.tick_params(labelbottom=False)
    logits.set(xlabel="training step", ylabel="top logit", yscale="log", ylim=(0.3, None))
    for axes in (errors, logits):
        axes.spines[["top", "right"]].set_visible(False)


def draw_flows(panels: list[Axes], study: Path, number: int) -> None:
    """Draw the ground truth and two predictions of a validation pair, without the pan."""
    pair = collapse.index(None, "val")[number]
    flows = {"ground truth": pair.flow}
    for step, when in zip(STEPS, ("before", "after"), strict=True):
        file = study / "runs" / RUN / "checkpoints" / f"step-{step:06d}.pt"
        network = semraft.load(file, plugins=[collapse.__file__])
        flows[f"{when} the collapse, at step {step}"] = semraft.predict(network, pair.image1, pair.image2)
    center = np.median(pair.flow[CLOSE_UP], axis=(0, 1))
    max_px = max(np.linalg.norm(flow[CLOSE_UP] - center, axis=-1).max() for flow in flows.values())
    for axes, (title, flow) in zip(panels, flows.items(), strict=True):
        axes.imshow(semraft.flow_to_image((flow - center)[CLOSE_UP], max_px=max_px), interpolation="nearest")
        axes.set_title(title, fontsize=10)
        axes.set_axis_off()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("study", type=Path)
    parser.add_argument("--pair", type=int, default=0, help="the number of the validation pair")
    options = parser.parse_args()
    figure = Figure(figsize=(9.6, 5.2), layout="constrained")
    left, right = figure.subfigures(1, 2, width_ratios=(2.3, 1))
    draw_curves(*left.subplots(2, sharex=True, height_ratios=(3, 2)))
    draw_flows(list(right.subplots(3)), options.study, options.pair)
    figure.savefig(RESULTS.parent / "pictures" / "divergence.png", dpi=110)


if __name__ == "__main__":
    main()
