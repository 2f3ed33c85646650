"""A dataset as a plugin: `semraft data check ROOT --dataset my-drive --plugin my_drive.py`."""

import semraft


def index(root, split):
    """MyDrive: ROOT/SPLIT/DRIVE/NUMBER_a.png, NUMBER_b.png and NUMBER_flow.png in KITTI's encoding."""
    pairs = []
    for first in sorted((root / split).glob("*/*_a.png")):
        drive, number = first.parent.name, first.name.removesuffix("_a.png")
        endings = {"image1": "a", "image2": "b", "flow": "flow"}
        files = {role: first.with_name(f"{number}_{ending}.png") for role, ending in endings.items()}
        pairs.append(semraft.Pair(id=f"{drive}/{number}", scene=drive, files=files))
    return semraft.FlowDataset(name="my-drive", split=split, pairs=tuple(pairs), read=read, sparse=True)


def read(pair):
    flow, valid = semraft.read_flow(pair.files["flow"], "kitti")
    return semraft.FlowSample(
        id=pair.id,
        scene=pair.scene,
        dataset="my-drive",
        image1=semraft.read_image(pair.files["image1"]),
        image2=semraft.read_image(pair.files["image2"]),
        flow=flow,
        valid=valid,
    )


DATASETS = {"my-drive": index}
