"""Small synthetic drives, as frames, folders and videos."""

from functools import cache

from benchmarks.tools.footage import Footage, Motion, drive

from semraft.data.files.pictures import write_image

SIZE = (96, 160)


@cache
def drive_pairs(index=0, frames=6):
    footage = Footage(motion=Motion(speed=10.0), frames_per_s=10.0)
    return list(drive(0, index, SIZE, "val", frames=frames, footage=footage))


@cache
def turning_pairs():
    footage = Footage(motion=Motion(speed=8.0, turn_rate=0.25))
    return list(drive(1, 4, (180, 320), "val", frames=7, footage=footage))


def drive_frames(index=0, frames=6):
    pairs = drive_pairs(index, frames)
    return [pair.sample.image1 for pair in pairs] + [pairs[-1].sample.image2]


def write_folder(folder, images):
    folder.mkdir(exist_ok=True)
    for number, image in enumerate(images):
        write_image(folder / f"f{number}.png", image)
    return folder
