"""The color image of a flow file."""

from pathlib import Path

from semraft.data.files.formats import read_flow
from semraft.data.files.pictures import encode
from semraft.ops.user_arrays import flow_to_image
from semraft.storage.atomic import write_bytes


def draw_flow_file(source: Path, out: Path) -> None:
    """Write a flow file in the Middlebury colors, with its invalid pixels in black.

    A PNG file must have KITTI's encoding, which its third channel distinguishes from Virtual KITTI's.
    """
    if out.suffix.lower() not in (".png", ".jpg", ".jpeg"):
        raise ValueError(f"{out}: a flow file can be drawn as .png or .jpg")
    colors = flow_to_image(read_flow(source, "kitti"))
    write_bytes(out, encode(out.suffix.lower(), colors[..., ::-1]))
