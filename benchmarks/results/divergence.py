"""Draw the stored curves of the collapse of RAFT large for the manual.

    python -m benchmarks.results.divergence [--tensorboard FOLDER]

With `--tensorboard`, it writes the curves as RAFT's training script logs them instead, for `semraft report`
and `semraft diagnose`. benchmarks/results/divergence.md has the method.
"""

import json
from pathlib import Path

import tyro
from torch.utils.tensorboard import SummaryWriter

CURVES = json.loads((Path(__file__).with_name("stored") / "divergence.json").read_text("utf-8"))
PICTURE = Path(__file__).parents[2] / "docs" / "pictures" / "divergence.png"
STYLES = {
    "base": ("base: no V1, with the factor", "#0072b2", "-"),
    "exact-softmax": ("exact-softmax: V1, softmax in float32", "#009e73", "--"),
    "as-committed": ("as-committed: V1, softmax in float16", "#d55e00", "-"),
}
PANELS = {
    "1px": ("Training pixels within 1 px, %", 100),
    "mean_logit": ("Mean input of the softmax", 1),
    "top_weight": ("Largest of the nine weights", 1),
}
"""The title of each curve, and the factor of its values."""


def write_tensorboard(folder: Path) -> None:
    """Write a folder of events for each variant."""
    for variant, columns in CURVES.items():
        with SummaryWriter(folder / variant) as writer:
            for tag in ("flow_loss", "epe", "1px"):
                for step, value in zip(columns["step"], columns[tag], strict=True):
                    writer.add_scalar(tag, value, step)


def draw() -> None:
    from matplotlib.figure import Figure

    figure = Figure(figsize=(10, 3.2), layout="constrained")
    for axes, (name, (title, factor)) in zip(figure.subplots(1, len(PANELS)), PANELS.items(), strict=True):
        for variant, (label, color, line) in STYLES.items():
            values = [factor * value for value in CURVES[variant][name]]
            axes.plot(CURVES[variant]["step"], values, line, color=color, label=label)
        axes.set(title=title, xlabel="step", xticks=range(0, 12_001, 4000))
        axes.spines[["top", "right"]].set_visible(False)
        if name == "mean_logit":
            axes.set_yscale("symlog", linthresh=1)
            axes.set_ylim(-2, 10_000)
    figure.legend(*axes.get_legend_handles_labels(), loc="outside lower center", ncols=3, frameon=False)
    figure.savefig(PICTURE, dpi=120)


def main(tensorboard: Path | None = None) -> None:
    if tensorboard:
        write_tensorboard(tensorboard)
    else:
        draw()


if __name__ == "__main__":
    tyro.cli(main, description=__doc__)
