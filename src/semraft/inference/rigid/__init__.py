"""Refinement of optical flow with the geometry of a driving scene.

The static scene is rigid, so its flow lies on epipolar lines, and each object has a separate motion
(Sevilla-Lara et al., CVPR 2016; Bai et al., ECCV 2016; Wulff et al., CVPR 2017). `refine` runs the steps:

1. `camera` estimates the camera's motion from the flow that matches well.
2. `static_scene` estimates the depth of every pixel, assuming that it is static, with `road` and
   `plane_sweep`.
3. `objects` fits a motion to each labeled object, and `unlabeled` searches for further moving objects.
4. `selection` decides for each pixel whether it belongs to the static scene, and `edges` aligns the
   borders of the flow with those of the image.

Positions are arrays `2 H W` of x and y in pixels. `ends` are the endpoints p + flow(p) in image 2.
"""
