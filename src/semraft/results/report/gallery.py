"""A page that shows the videos, tables and samples of a folder, and names the files that are truncated."""

import math
import re
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from semraft.config.formats import FORMATS
from semraft.ops.color import color_wheel_legend
from semraft.results.report.drive_index import natural_order
from semraft.results.report.pair_pictures import data_uri
from semraft.results.report.shown_files import ARRAYS, FLOWS, VIDEOS, Content, is_table
from semraft.storage.pages.page import address_of, printable, render_html

TEMPLATE = Path(__file__).with_name("gallery.html.jinja")
SAME_FLOW = tuple(FORMATS[name].ending for name in ("color", "flo", "npy", "kitti"))
"""The endings of the files that show one pair's flow. The first has the colors of the whole video."""
FLOW_ENDINGS = (*FLOWS, *ARRAYS, *SAME_FLOW)
"""A file that is truncated counts as flow if it has one of these endings."""
ENDINGS = sorted((ending for kind in FORMATS.values() for ending in kind.endings), key=len, reverse=True)
FRAME_FOLDERS = re.compile(r"img|image|frame|rgb|clean|final", re.IGNORECASE)
"""Matches the names of the folders in which datasets keep their frames, as opposed to their labels."""
SAMPLES_PER_PAGE = 500
"""A page shows at most this many entries under each heading."""


class ShownFile(NamedTuple):
    """A file on a page."""

    address: str
    name: str
    is_truncated: bool


type Sections = dict[str, list[list[ShownFile]]]
"""The files of each sample, under their heading. A video or a table is a sample of its own."""


def list_gallery(folder: Path, files: Mapping[Path, int], contents: Mapping[Path, Content]) -> Sections:
    """Group the files that have `contents` by their samples. `files` holds their times."""
    paths = {path.relative_to(folder): path for path in contents}
    truncated = {name for name, path in paths.items() if contents[path] == "truncated"}
    flows = {name for name, path in paths.items() if contents[path] == "flow"}
    flows |= {name for name in paths.keys() - truncated if name.name.endswith(SAME_FLOW[0])}
    named_flows = flows | {name for name in truncated if _split_ending(name)[1] in FLOW_ENDINGS}
    datasets = {
        parent.parent for name in named_flows for parent in name.parents if "flow" in parent.name.lower()
    }
    samples: dict[Path, list[Path]] = {}
    for name in sorted(sorted(paths), key=natural_order):
        is_alone = _choose_heading(name, flows) in ("Videos", "Tables")
        if name not in flows or not _has_better_form(name, flows):
            samples.setdefault(name if is_alone else _name_sample(name, datasets), []).append(name)
    sections: Sections = {"Videos": [], "Tables": [], "Flow": [], "Images": []}
    for sample in sorted(sorted(samples), key=natural_order):
        names = sorted(samples[sample], key=lambda name: (name not in flows, not _is_frame(name, sample)))
        # The time changes the page when a job replaces a file, so that an open page reloads.
        shown = [
            ShownFile(f"/{address_of(name)}?{files[paths[name]]:x}", name.as_posix(), name in truncated)
            for name in names
        ]
        sections[_choose_heading(names[0], named_flows)].append(shown)
    return sections


def _split_ending(name: Path) -> tuple[Path, str]:
    """Split a file's name into its pair's name and the ending of its format."""
    ending = next((ending for ending in ENDINGS if name.name.endswith(ending)), name.suffix)
    return name.parent / name.name.removesuffix(ending), ending


def _has_better_form(name: Path, flows: Collection[Path]) -> bool:
    """Return whether another of these files shows the same flow."""
    pair, ending = _split_ending(name)
    preferred = SAME_FLOW[: SAME_FLOW.index(ending)] if ending in SAME_FLOW else ()
    return any(Path(f"{pair}{other}") in flows for other in preferred)


def _name_sample(name: Path, datasets: Collection[Path]) -> Path:
    """Return a pair's name. In a dataset, this omits the folder of the file's kind, such as `img`."""
    pair, _ = _split_ending(name)
    kind = next((parent for parent in pair.parents if parent.name and parent.parent in datasets), None)
    return pair if kind is None else kind.parent / pair.relative_to(kind)


def _is_frame(name: Path, sample: Path) -> bool:
    return any(FRAME_FOLDERS.search(folder) for folder in set(name.parent.parts) - set(sample.parts))


def _choose_heading(name: Path, flows: Collection[Path]) -> str:
    if name.suffix.lower() in VIDEOS:
        return "Videos"
    if is_table(name) or name.suffix in (".html", ".json"):
        return "Tables"
    return "Flow" if name in flows else "Images"


def name_cut_files(sections: Sections) -> list[str]:
    """Return the names of all files that are truncated."""
    samples = (sample for section in sections.values() for sample in section)
    return [file.name for sample in samples for file in sample if file.is_truncated]


def gallery_page(folder: Path, sections: Sections, number: int, links: Sequence[tuple[str, str]]) -> str:
    """Return a page of `list_gallery`, counted from 1. `links` holds the address and text of each link."""
    count = math.ceil(max(map(len, sections.values())) / SAMPLES_PER_PAGE)
    number = max(min(number, count), 1)
    shown = slice((number - 1) * SAMPLES_PER_PAGE, number * SAMPLES_PER_PAGE)
    values = {
        "title": folder.name,
        "links": links,
        "number": number,
        "count": count,
        "sections": {heading: samples[shown] for heading, samples in sections.items()},
        "cut_files": name_cut_files(sections),
        "wheel": data_uri(color_wheel_legend(64), "flat"),
    }
    return printable(render_html(TEMPLATE, values, ["gallery.css"]))
