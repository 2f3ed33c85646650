"""What the user chooses of a figure for print."""

from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

from tyro.conf import arg

from semraft.config.ranges import require
from semraft.storage.suffixes import FIGURES
from semraft.system.notices import option

MIN_WIDTH_IN, MAX_WIDTH_IN = 2.5, 20


@dataclass(frozen=True)
class FigureOptions:
    """The curves, the range of steps and the width of a figure."""

    curves: Annotated[tuple[str, ...], arg(metavar="NAME ...")] = ()
    """The figure's curves, by their names in TensorBoard or by patterns, such as `1px kitti-epe '*_loss'`.
    `flow_loss_iter` draws that loss at each iteration. Default: the main scores, and all that the answer
    cites."""
    steps: Annotated[tuple[int, int] | None, arg(metavar="FIRST LAST")] = None
    """The first and the last step of the figure's curves. Default: all steps."""
    width: Annotated[float | None, arg(metavar="INCHES")] = None
    """The width of the figure or of LaTeX's tables in inches. Default: one column of a paper."""

    def check(self, out: Path) -> None:
        """Raise a ValueError if a value is invalid, or does not apply to the format of a file."""
        for name in (name for name, value in vars(self).items() if value not in (None, ())):
            suffixes = (*FIGURES, ".tex") if name == "width" else FIGURES
            if out.suffix.lower() not in suffixes:
                raise ValueError(
                    f"{option(name)} needs an {option('out')} that ends in {', '.join(suffixes)}"
                )
        if self.steps is not None:
            require(0 <= self.steps[0] < self.steps[1], "steps", self.steps, "a first step and a later one")
        if self.width is not None:
            expected = f"{MIN_WIDTH_IN} to {MAX_WIDTH_IN} inches"
            require(MIN_WIDTH_IN <= self.width <= MAX_WIDTH_IN, "width", self.width, expected)


FigureFlags = Annotated[FigureOptions, arg(name="")]
