"""A small dataset `files` in which three boxes move over a road, with exact flow and labels."""

import cv2
import numpy as np

import semraft

SIZE = (64, 96)
OWN = ("sky,sky", "road,road", "forklift,", "worker,person", "cone,")
COMMON = ("sky,sky", "road,road", "car,car", "person,person", "rider,person")
UNMAPPED = ("sky,", "background,", "car,", "person,", "image_mean,")
"""Three class tables for the same regions. The box with id k moves k pixels to the right."""


def ids_at(time):
    ids = np.ones(SIZE, np.uint8)
    ids[:20] = 0
    for box in (2, 3, 4):
        left = 28 * box - 50 + box * time
        ids[30 : 36 + 4 * box, left : left + 16] = box
    return ids


def open_yard(root, classes=OWN, split="train", **options):
    """Write the dataset with a class table, and open it."""
    root.mkdir(exist_ok=True)
    rows = ["image1,image2,flow,labels1,labels2,zeros,scene,split"]
    for scene, its_split in enumerate(("train", "train", "val")):
        texture = cv2.resize(np.random.default_rng(scene).integers(0, 255, (16, 24, 3), np.uint8), SIZE[::-1])
        for time in (0, 1):
            ids = ids_at(time)
            image = texture.copy()
            for box in (2, 3, 4):
                image[ids == box] = np.roll(255 - texture, box * time, axis=1)[ids == box]
            cv2.imwrite(str(root / f"{scene}_{time}.png"), image)
            cv2.imwrite(str(root / f"labels{time}.png"), ids)
        u = np.where(ids_at(0) > 1, ids_at(0), 0)
        np.save(root / f"{scene}.npy", np.dstack([u, 0 * u]).astype(np.float32))
        rows.append(
            f"{scene}_0.png,{scene}_1.png,{scene}.npy,labels0.png,labels1.png,valid,s{scene},{its_split}"
        )
    (root / "pairs.csv").write_text("\n".join(rows), encoding="utf-8")
    table = ["id,name,common", *(f"{number},{row}" for number, row in enumerate(classes))]
    (root / "classes.csv").write_text("\n".join(table), encoding="utf-8")
    return semraft.open_dataset("files", root, split, **options)
