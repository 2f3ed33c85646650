"""Refinement of optical flow with the geometry of a driving scene.

The static scene is rigid, so its flow lies on epipolar lines, and each object has a separate motion
(Sevilla-Lara et al., CVPR 2016; Bai et al., ECCV 2016; Wulff et al., CVPR 2017). `pipeline` runs the stages:

1. `picture` removes black bars and noise, and measures the contrast and the compression.
2. `correspondence` matches the pixels.
3. `ego_motion` estimates the camera's motion and the road from the matches that lie on texture.
4. `background` proposes the flow of the static scene, and `foreground` the motions of objects.
   In a sequence, `traffic` adds the moving objects that it remembers or finds.
5. `choice` lets a small network choose among these flows, the input flow and DIS, and rate its choice.
6. `corrections` repeats that choice around labeled objects, and marks what moves independently.
7. `cars` gives near labeled cars the flow of a car's shape.

From the choice on, `stages` and `bare_road` pass a `Draft` of the flow from one stage to the next.

The stages work on the half grid, which is every second row and column. Positions are arrays `2 h w` of x and
y in pixels of the image. A pixel's target is its position in image 2: the pixel plus its flow.
"""
