"""The files that `semraft predict` can write.

The choices and the help of `--formats`, and the images that are never read as frames, follow from `FORMATS`.
A new format needs a row here and an entry in `inference/writers/outputs.py`, or for a table in
`inference/writers/tables.py`.
"""

from typing import TYPE_CHECKING, Literal, NamedTuple

IMAGES = (".png", ".jpg", ".jpeg", ".ppm", ".bmp", ".webp")


class FileFormat(NamedTuple):
    """A kind of output file."""

    ending: str
    """The end of the file's name. It follows the name of the pair, or of the input for a table."""
    about: str
    needs: Literal["", "backward", "geometry", "drive", "decoder", "occlusion", "against", "uncertainty"] = ""
    """What it needs: the backward flow, the refinement, a sequence, a head, or a second network."""
    bytes_per_pixel: float = 0.01
    """The size of a pair's file. For an image it is usual for driving by day, and the default is a mask's."""

    @property
    def is_compressed(self) -> bool:
        """Whether the size of a file depends on its content."""
        return not self.ending.endswith((".flo", ".npy"))

    @property
    def is_table(self) -> bool:
        """Whether there is one file for the whole input instead of one for each pair."""
        return self.ending.endswith((".csv", ".txt", ".html"))

    @property
    def endings(self) -> list[str]:
        """All ends of its names. COLMAP's masks keep the extension of their frame, in place of .jpg."""
        suffixes = [*IMAGES, *map(str.upper, IMAGES)] if self.ending.startswith(".jpg") else [".jpg"]
        return [self.ending.replace(".jpg", suffix) for suffix in suffixes]


FORMATS = {
    "flo": FileFormat(".flo", "the flow in Middlebury's format", "", 8),
    "kitti": FileFormat("_kitti.png", "the flow in KITTI's encoding", "", 1.1),
    "npy": FileFormat(".npy", "the flow as a NumPy array", "", 8),
    "color": FileFormat("_flow.png", "the flow as an image", "", 0.45),
    "warped": FileFormat("_warped.png", "frame 2 warped onto frame 1", "", 1.3),
    "moving": FileFormat("_moving.png", "a mask of the independently moving objects", "geometry"),
    "colmap": FileFormat(".jpg.png", "a mask of the static scene for COLMAP", "geometry"),
    "confidence": FileFormat("_confidence.png", "the confidence of each pixel's flow", "geometry", 0.25),
    "objects": FileFormat("_objects.csv", "a table of each object's motion in each frame", "geometry"),
    "pairs": FileFormat("_pairs.csv", "a table of the camera's speed and rotation", "geometry"),
    "trajectory": FileFormat("_trajectory.txt", "the camera's path in the TUM format", "drive"),
    "depth": FileFormat("_depth.npy", "the depth in meters as a NumPy array", "drive", 4),
    "report": FileFormat(
        "_report.html", "a page with the speed, the path and the closest encounters", "drive"
    ),
    "sheet": FileFormat("_sheet.png", "the frames and their results in one image", "backward", 5),
    "backward": FileFormat("_backward.flo", "the backward flow", "backward", 8),
    "untrusted": FileFormat("_untrusted.png", "a mask of the unreliable pixels", "backward"),
    "labels": FileFormat("_labels.png", "the classes from the network's decoder", "decoder"),
    "occlusion": FileFormat("_occlusion.png", "the mask from the network's occlusion head", "occlusion"),
    "comparison": FileFormat("_comparison.png", "two networks' flows and their difference", "against", 3),
    "against": FileFormat("_against.flo", "the flow of the second network", "against", 8),
    "against-labels": FileFormat("_against_labels.png", "the classes of the second network", "against"),
    "uncertainty": FileFormat("_uncertainty.npy", "SEA-RAFT's expected error in pixels", "uncertainty", 4),
    "class-overlay": FileFormat("_overlay.png", "the classes over the frame, with a legend", "decoder", 1.3),
}
DEFAULT_FORMATS = ("flo", "kitti", "color")
"""A single pair also gets `sheet`, a drive `pairs`, and a second network adds `comparison`."""
IMAGE_FORMATS = ("labels", "class-overlay")
"""The formats that need only one image. They are the default for an image that is in no pair."""
HEAD_FORMATS = ("labels", "occlusion")
"""The formats that are always written if the network predicts them."""

if TYPE_CHECKING:
    Format = str
else:
    Format = Literal[tuple(FORMATS)]


def formats_that_need(*needs: str) -> set[str]:
    """Return the names of the formats with one of these values of `needs`."""
    return {name for name, kind in FORMATS.items() if kind.needs in needs}
