"""Write a measured bending, a study with an idle loss, jobs with ranges and overlay parts, and pickles.

`history.run_at_commit` runs this script with release 0.16.0 or a later one.
"""

import pickle
from dataclasses import replace
from importlib import import_module
from pathlib import Path
from unittest.mock import patch

from semraft.studies import runner
from semraft.studies.study import load_study

if __package__:
    from tests.releases import write_files, write_streams
else:
    import write_files
    import write_streams

run = write_files.run
JOB = "--out job --formats npy pairs --frames-per-s 10 --workers 1 --fast"
WITH_OVERLAY = f"{JOB} --out job-stopped --overlay job-stopped/overlay.avi"
STUDY = f"""\
{write_files.STUDY_FILE.format(recipes="semraft.config.recipes")}
from semraft.config import with_terms

idle = with_terms(v1, "smoothness:share=0.2,measure-after=500")
study = replace(study, variants=dict(base=base, v1=v1, idle=idle), against=dict(idle="v1"), seeds=(0,))
"""


def write_camera() -> None:
    """Write a camera with a measured bending and an assumed focal length, as a file and as a pickle."""
    frames = import_module("semraft.inference.optics.frames")
    assumed = frames.assume_camera(frames.FrameShape((64, 96), (64, 96), 1.0), is_fisheye=False)
    camera = import_module("semraft.inference.optics.bending").with_bending(assumed, 25)
    camera_file = import_module("semraft.video.drive.camera_parameters.camera_file")
    camera_file.write_camera(Path("camera.yaml"), camera)
    Path("camera.pickle").write_bytes(pickle.dumps(camera))


def write_study() -> None:
    """Write a finished study whose last variant has a loss that never acts, and a stopped run of V1."""
    Path("mine.py").write_text(STUDY, "utf-8")
    for job in runner.prepare(load_study(Path("mine.py")), Path("study")):
        run(f"train --from {job.config} --output {job.run}")
        job.log.touch()  # As the runner would.
    run("study run mine.py --out study")
    write_files.run_and_stop("train --from study/runs/v1-seed0 --output stopped")


def write_jobs() -> None:
    """Write two ranges of frames into one folder, and a job that stops in the second part of its overlay."""
    for frames in ("0 2", "2 4"):
        run(f"predict drive {JOB} --frames {frames}")
    with patch("semraft.video.sequence.writers.overlay.PART_FRAMES", 2), write_files.stopped_after(3):
        run(f"predict drive {WITH_OVERLAY}", exit_code=1)


def write_lenses() -> None:
    """Write all files for `test_old_lenses.py`."""
    write_files.write_drive()
    write_camera()
    write_study()
    write_jobs()
    write_streams.write_pickled_streams()
    listed = import_module("semraft.data.frames").frame_pairs([Path("drive")])
    Path("pairs.pickle").write_bytes(pickle.dumps(replace(listed, pairs=iter(()))))
    write_files.prepare_built_in_studies()


if __name__ == "__main__":
    write_files.main(write_lenses)
