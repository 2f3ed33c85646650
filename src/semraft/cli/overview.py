"""The lists of commands that `semraft --help`, `semraft study --help` and `semraft data --help` print."""

from collections.abc import Callable, Mapping

import semraft
from semraft.cli.command_help import Argument, format_section, paragraphs_of, wrap

TASKS = {
    "try semraft": ("demo",),
    "predict and score": ("predict", "calibrate", "label", "evaluate", "submit"),
    "train": ("train", "adapt", "diagnose"),
    "compare runs": ("study run", "study status", "report", "view"),
    "prepare data": ("data describe", "data check", "data pack", "data synthesize"),
    "use weights elsewhere": ("convert", "export"),
    "list what is available": ("recipes", "study list", "losses", "datasets", "architectures", "weights"),
    "set up the shell": ("completion",),
}
"""The commands by task, as in docs/reference/commands.md."""
GROUP_PURPOSES = {
    "data": "Prepare a dataset for training and evaluation.",
    "study": "A study trains several variants with several seeds, and tests which is better.",
}
"""The description of each first word of the two-word commands."""
ORIGINAL_STUDY = (
    "`semraft study run viper` repeats the original study, which trained RAFT on VIPER with and without the "
    "semantic loss V1. `semraft study list` shows its other experiments, and "
    "docs/original-study.md gives the command of each."
)
COLUMN = 19


def format_overview(commands: Mapping[str, Callable[..., object]], group: str = "") -> str:
    """List all commands by task, or only the commands that start with the word `group`."""
    prefix = f"{group} " if group else ""
    sections = {"commands": tuple(name for name in commands if name.startswith(prefix))} if group else TASKS
    about = GROUP_PURPOSES[group] if group else semraft.__doc__ or ""
    lines = [f"usage: semraft {prefix}COMMAND ...", "", *wrap(about)]
    for title, names in sections.items():
        rows = [Argument(name, paragraphs_of(commands[name])[0]) for name in names]
        lines += format_section(title, rows, COLUMN)
    if group != "data":
        lines += ["", *wrap(ORIGINAL_STUDY)]
    return "\n".join([*lines, "", f"`semraft {prefix}COMMAND --help` lists the options of a command."])
