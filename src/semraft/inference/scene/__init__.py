"""Refinement of optical flow with the geometry of a driving scene.

The static scene is rigid, so its flow lies on epipolar lines, and each object has a separate motion
(Sevilla-Lara et al., CVPR 2016; Bai et al., ECCV 2016; Wulff et al., CVPR 2017). `pipeline` runs the stages:

1. `two_view` estimates the camera's motion and the road from the matches that lie on texture.
2. `proposals` collects candidate flows: the given one, DIS, the static scene, the road, and object motions.
   In a sequence, `traffic` adds the moving objects that it remembers or finds.
3. `selection` lets a small network choose among them from the `evidence`, and rate its choice.
   With labeled objects, `labels` repeats that choice around them.
4. `dense` adds subpixel detail, and `cars` gives near labeled cars the flow of a car's shape.
5. `moving` marks what moves independently.

The stages work on the half grid, which is every second row and column. Positions are arrays `2 h w` of x and
y in pixels of the image. A pixel's target is its position in image 2: the pixel plus its flow.
"""

from semraft.geometry.types import CameraMotion, Hints, RoadMotion, Scene, SceneOptions, Status

__all__ = ["CameraMotion", "Hints", "RoadMotion", "Scene", "SceneOptions", "Status"]
