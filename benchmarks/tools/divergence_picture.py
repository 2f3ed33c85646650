"""Draw the figure of benchmarks/results/divergence.md from the stored curves. This needs matplotlib.

python -m benchmarks.tools.divergence_picture
"""

from collections.abc import Sequence

from benchmarks.results.mask_head.curves import STORED, Curve, load_runs
from matplotlib.axes import Axes
from matplotlib.figure import Figure

from semraft.results.diagnosis.upsampling import COLLAPSED_WEIGHT

RED = "#d55e00"
GRAY = "#333333"
QUICK_RUNS = {
    "v1-seed1": ("V1, float16", RED),
    "float32": ("V1, float32", "#56b4e9"),
    "no-v1": ("no V1, float16", GRAY),
}
PUBLISHED_RUNS = {
    "published": ("accurate coarse flow", RED),
    "published-whole-error": ("rougher coarse flow", "#e69f00"),
}
ROWS = {
    "1px": ("pixels within 1 px, %", 100),
    "upsampling_mean_logit": ("mean logit\n(log scale above 1)", 1),
    "upsampling_top_weight": ("top weight", 1),
}


def draw_run(column: Sequence[Axes], curve: Curve, label: str, color: str) -> None:
    """Draw the held-out scores of a run."""
    steps = [row["step"] for row in curve]
    for axes, (name, (title, scale)) in zip(column, ROWS.items(), strict=True):
        # The two runs that do not collapse lie on top of each other.
        style = ":" if color == GRAY else "-"
        axes.plot(steps, [scale * row[name] for row in curve], style, color=color, label=label)
        axes.set(xlabel="training step", ylabel=title)
        axes.spines[["top", "right"]].set_visible(False)
        axes.xaxis.set_major_formatter("{x:,.0f}")
        axes.label_outer()


def main() -> None:
    runs = load_runs()
    figure = Figure(figsize=(11, 6.6), layout="constrained")
    grid = figure.subplots(3, 3, sharex="col", sharey="row", height_ratios=(4, 3, 3))
    quick, published, long = grid.T

    curve = runs["original"]
    on_training = [100 * row["train_1px"] for row in curve]
    long[0].plot([row["step"] for row in curve], on_training, "--", color=RED, label="training scenes")
    draw_run(long, curve, "held-out scenes", RED)
    long[0].set_title(
        "The stand-in with V1 and float16,\nat the original's learning rate", loc="left", fontsize=10
    )

    for name, (label, color) in QUICK_RUNS.items():
        draw_run(quick, runs[name], label, color)
    quick[0].set_title("The stand-in,\nat 20 times the original's rate", loc="left", fontsize=10)

    for name, (label, color) in PUBLISHED_RUNS.items():
        draw_run(published, runs[name], label, color)
    published[0].set_title(
        "The published head with V1 and float16,\nat 20 times the rate", loc="left", fontsize=10
    )

    # On a linear axis, the stand-in's logits would hide the rise of the published head's.
    quick[1].set_yscale("symlog", linthresh=1, linscale=0.4)
    logits = [-1, 0, 1, 10, 100, 1000]
    quick[1].set_yticks(logits, [f"{logit:,}" for logit in logits])
    long[2].set_xticks([0, 10_000, 20_000])
    for axes in grid[2]:
        axes.axhline(COLLAPSED_WEIGHT, color="#bbbbbb", linewidth=0.8, zorder=0)
    quick[2].text(0, COLLAPSED_WEIGHT, "collapse", color="#777777", fontsize=9, va="bottom")
    for axes in grid[0]:
        axes.legend(frameon=False, fontsize=9, loc="lower right" if axes is published[0] else "lower left")
    figure.savefig(STORED.parents[1] / "pictures" / "divergence.png", dpi=110)


if __name__ == "__main__":
    main()
