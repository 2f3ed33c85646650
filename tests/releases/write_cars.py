"""Write jobs that have fitted a car and generated a track id into the working directory.

`history.run_at_commit` runs this script with release 0.11.0 or a later one.
"""

import runpy
from pathlib import Path

import cv2
import numpy as np

import semraft

if __package__:
    from tests.releases import write_files
else:
    import write_files

run = write_files.run
FRAMES = 4
ONCOMING = -2.8, 7.6, np.pi, 0.3
JOB = "--objects boxes.csv --workers 1 --frames-per-s 10 --formats npy objects"
WITHOUT_SHAPES = f"{JOB} backward --no-car-shape --out outlined"


def write_street() -> None:
    """Write the frames of an oncoming car into `street/`, its box, and a box without a track id."""
    renderer = Path(semraft.__file__).parents[2] / "benchmarks/tools/rendered_car.py"
    render_car = runpy.run_path(str(renderer))["render_car"]
    Path("street").mkdir()
    rows = ["image,track_id,class,left,top,right,bottom"]
    for number in range(FRAMES):
        frame = render_car(number, *ONCOMING)
        cv2.imwrite(f"street/{number:06}.png", frame.image)
        left, top, width, height = cv2.boundingRect(frame.mask.astype(np.uint8))
        rows.append(f"{number:06}.png,7,car,{left},{top},{left + width},{top + height}")
        rows.append(f"{number:06}.png,-1,person,400,60,420,110")
    Path("boxes.csv").write_text("\n".join(rows), "utf-8")


def write_cars() -> None:
    """Write all files for `test_old_cars.py`."""
    write_street()
    run(f"predict street --out finished {JOB}")
    with write_files.stopped_after(2):
        run(f"predict street --out stopped {JOB}", exit_code=1)
    if semraft.__version__ != "0.11.0":
        run(f"predict street {WITHOUT_SHAPES}")


if __name__ == "__main__":
    write_files.main(write_cars)
