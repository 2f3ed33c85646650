"""The kinds of stored files, and the releases from which each kind is opened."""

from typing import NamedTuple


class Kind(NamedTuple):
    """Files that one script writes with the code of an earlier release."""

    script: str
    releases: tuple[str, ...]
    """The first release that wrote these files, those that changed them, and the last to write a removed key.

    The latest release is opened too. Keys that a release added for a new feature have their own kind.
    """


KINDS = {
    "training": Kind(
        "write_files.py", ("77f29d0", "60f3d2a", "04810795", "9e34d34d", "15d8aa31", "f8811813")
    ),
    "labels": Kind("write_files.py", ("a4455f6",)),
    "prediction": Kind("write_files.py", ("91fde0ab", "2f4e4668", "04810795", "9d6a8887")),
    "classes": Kind("write_classes.py", ("288a55ef",)),
    "graph": Kind("write_classes.py", ("288a55ef",)),
    "objects": Kind("write_objects.py", ("afe0309e",)),
    "checksums": Kind("write_checksums.py", ("0bb8fdbc",)),
    "requests": Kind("write_requests.py", ("9d6a8887", "ee03b355")),
    "histories": Kind("write_histories.py", ("ee03b355",)),
    "cars": Kind("write_cars.py", ("ee03b355", "15d8aa31", "a8932df7")),
    "edits": Kind("write_edits.py", ("15d8aa31",)),
    "scales": Kind("write_scales.py", ("f8811813",)),
    "references": Kind("write_references.py", ("68f83cd0",)),
    "streams": Kind("write_streams.py", ("8d1aeec1",)),
    "lenses": Kind("write_lenses.py", ("a8932df7",)),
    "breaks": Kind("write_breaks.py", ("158e9fab",)),
    "tables": Kind("write_tables.py", ("d2888c9f",)),
}
