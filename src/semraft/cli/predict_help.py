"""The help text of `semraft predict`: examples and the common options, or all options in full."""

from semraft.cli.command_help import Argument, format_section, list_arguments, paragraphs_of, wrap
from semraft.cli.predict_command import predict
from semraft.config.formats import FORMATS

EXAMPLES = {
    "The flow of two images, with a contact sheet": "frame1.png frame2.png --out flow",
    "A video that shows the flow of a drive": "clip.mp4 --overlay flow.mp4 --fast",
    "A page with the speed (90 km/h at 12 s)": "clip.mp4 --out drive --formats report --known-speed 12 90",
    "Two training runs side by side": "clip.mp4 --weights runs/v1 --against runs/base --out both",
}
COMMON = {
    "output": {
        "out": "The folder to write to.",
        "overlay": "Write a video of the flow, and of the classes if the network has a decoder.",
        "formats": f"The files to write: {', '.join(FORMATS)}. Default: flo, kitti and color, with sheet for "
        "a single pair or pairs for a video.",
        "overwrite": "Replace files that you have changed, or that come from another input.",
    },
    "network": {
        "weights": "A name from `semraft weights`, a file or a run folder. Default: the included weights.",
        "against": "Show the flow of other weights too, and the difference.",
        "finish": "The post-processing: none, fused or rigid (scene geometry). Default: rigid for a video.",
        "device": "auto, cpu, cuda or cuda:N. Default: auto.",
    },
    "speed": {
        "fast": "Refine a classical flow instead of the network's.",
        "max-side": "Reduce larger frames to this longer side.",
    },
    "video": {
        "frames": "The range of frames, counted from 0.",
        "every": "Use only every Nth frame.",
        "frames-per-s": "The frame rate, if the input does not state it.",
    },
    "objects": {
        "objects": "People and vehicles: files of masks or boxes, a pretrained detector, "
        "or the network's decoder.",
    },
    "camera": {
        "camera": "A camera file, as from `semraft calibrate`.",
        "field-of-view": "The camera's horizontal field of view, in degrees.",
        "camera-height": "The camera's height above the road, in meters.",
        "known-speed": "A time and the speed at that time, which give results in meters.",
    },
}
"""The options that `--help` lists, each with a summary."""


def predict_help(everything: bool = False) -> str:
    """Format the examples and the common options in groups, or all options if `everything` is true."""
    summary, details = paragraphs_of(predict)
    options = list_arguments(predict)
    inputs = options.pop("inputs")
    lines = ["usage: semraft predict INPUT ... [OPTION ...]", "", summary, "", "examples:"]
    for purpose, command in EXAMPLES.items():
        lines += [f"  # {purpose}", f"  semraft predict {command}"]
    if not everything:
        for group, summaries in COMMON.items():
            lines += format_section(
                group, [Argument(options.pop(name).usage, text) for name, text in summaries.items()]
            )
        return "\n".join(
            [*lines, "", f"--help-all describes these options in full, and {len(options)} more."]
        )

    lines += ["", *wrap(details), *format_section("input", [inputs])]
    for group, summaries in COMMON.items():
        lines += format_section(group, [options.pop(name) for name in summaries])
    lines += format_section("advanced", options.values())
    formats = [Argument(name, f"NAME{kind.ending}: {kind.about}") for name, kind in FORMATS.items()]
    return "\n".join([*lines, *format_section("formats", formats)])
