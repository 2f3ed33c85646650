"""A small dataset in CamVid's layout."""

from tests.unit.data.streets import frame, labels, save

CAMVID_IDS = (0, 1, 5, 4, 3, 8, 9)
NAMES = {
    "train": ("0001TP_006690.png", "0001TP_006720.png", "0006R0_f00930.png"),
    "val": ("0016E5_07959.jpg", "0016E5_07961.png", "0016E5_07963.jpg"),
    "test": ("0001TP_008550.png", "0001TP_008580.png", "Seq05VD_f08581.png"),
}


def save_camvid(root):
    for split, names in NAMES.items():
        for number, name in enumerate(names):
            save(root / split / name, frame(number, drive=0 if split == "val" else number + len(split)))
            save((root / f"{split}annot" / name).with_suffix(".png"), labels(number, CAMVID_IDS))
    return root
