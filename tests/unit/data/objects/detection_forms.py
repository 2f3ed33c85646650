"""The two cars in the file formats of detectors."""

import json

import numpy as np

from tests.unit.inference.objects.drawn import BOXES, HEIGHT, WIDTH

SIZED = [[left, top, right - left, bottom - top] for left, top, right, bottom in BOXES.tolist()]
POLYGONS = [box[[0, 1, 2, 1, 2, 3, 0, 3]] for box in BOXES]


def lines(template, rows):
    return "".join(template.format(*row, id=number + 5) + "\n" for number, row in enumerate(rows))


def relative(values):
    return [" ".join(map(str, row / np.resize((WIDTH, HEIGHT), len(row)))) for row in np.array(values)]


def coco(key, values, scale=1):
    image = {"id": 9, "file_name": "images/00000.jpg", "height": scale * HEIGHT, "width": scale * WIDTH}
    annotations = [{"image_id": 9, "category_id": 3, key: value} for value in values]
    annotations.append({"image_id": 9, "category_id": 4, "bbox": [0, 70, 160, 26]})
    names = [{"id": 3, "name": "car"}, {"id": 4, "name": "road"}]
    return json.dumps({"images": [image], "annotations": annotations, "categories": names})


YOLO = [[text] for text in relative([[x + w / 2, y + h / 2, w, h] for x, y, w, h in SIZED])]
SEGMENTS = [[text] for text in relative(POLYGONS)]
MOT = lines("1,{id},{},{},{},{},0.9,-1,-1,-1", SIZED)


def write(folder, name, text):
    (folder / name).parent.mkdir(exist_ok=True)
    (folder / name).write_text(text, "utf-8")
    return folder
