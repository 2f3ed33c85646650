"""Refinement of optical flow with the geometry of a driving scene.

The static scene is rigid, so its flow lies on epipolar lines, and each object has a separate motion
(Sevilla-Lara et al., CVPR 2016; Bai et al., ECCV 2016; Wulff et al., CVPR 2017).
`estimator/step.py` runs the stages.

- `picture` removes black bars and noise, and measures the contrast and the compression.
- `correspondence` matches the pixels.
- `ego_motion` estimates the camera's motion and the road from the matches that lie on texture.
- `background` proposes the flow of the static scene, and `foreground` the motions of objects.
  In a sequence, `traffic` adds the moving objects that it remembers or finds.
- `choice` lets a small network choose among these flows, the input flow and DIS, and rate its choice.
- `corrections` repeats that choice around labeled objects, and marks what moves independently.
- `cars` gives near labeled cars the flow of a car's shape.

The stages work on the half grid, which is every second row and column. Positions are arrays `2 h w` of x and
y in pixels of the image. A pixel's target is its position in image 2: the pixel plus its flow.
"""
