"""Draw the objects of a stream with supervision, and write them to a video.

    pip install supervision
    python examples/draw_objects.py clip.mp4 objects.mp4 --detect

Without --detect, the stream finds only objects that move, and they have no class.
"""

import argparse

import cv2
import numpy as np
import supervision as sv

import semraft


def to_detections(objects):
    """Convert `StreamResult.objects`. The class id is 1 for a moving object, and selects its color."""
    return sv.Detections(
        xyxy=np.array([instance.box for instance in objects], float).reshape(-1, 4),
        class_id=np.array([bool(instance.is_moving) for instance in objects], int),
        tracker_id=np.array([instance.id for instance in objects], int),
    )


def describe(instance):
    distance = "" if instance.distance_m is None else f" {instance.distance_m:.0f} m"
    return (instance.class_name or "object") + distance


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("video", help="The video to read.")
    parser.add_argument("out", help="The .mp4 file to write.")
    parser.add_argument("--detect", action="store_true", help="Label people and vehicles with a detector.")
    options = parser.parse_args()

    info = sv.VideoInfo.from_video_path(options.video)
    objects = "detect" if options.detect else None
    stream = semraft.Stream(semraft.load(), objects, fast=True, frames_per_s=info.fps or None)
    colors = sv.ColorPalette([sv.Color.BLUE, sv.Color.RED])
    boxes, labels = sv.BoxAnnotator(colors), sv.LabelAnnotator(colors)
    earlier = None
    with sv.VideoSink(options.out, info) as sink:
        for frame in sv.get_video_frames_generator(options.video):
            # A result describes the earlier frame of its pair.
            if result := stream.push(cv2.cvtColor(frame, cv2.COLOR_BGR2RGB)):
                detections = to_detections(result.objects)
                texts = [describe(instance) for instance in result.objects]
                sink.write_frame(labels.annotate(boxes.annotate(earlier, detections), detections, texts))
            earlier = frame


if __name__ == "__main__":
    main()
