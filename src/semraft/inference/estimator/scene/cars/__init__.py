"""The flow of near labeled cars, from a car's shape and one rigid motion.

A car's paint is blank, its glass reflects, and a near car leaves the image, so few of its pixels can be
matched. But cars have nearly one shape. `stage` runs these steps for each car:

1. `outline` and `patch` measure the label's outline and match its corners.
2. `fit` finds the pose, the dimensions and the motion of the `shape`, starting from several `hypotheses`.
   `estimate` repeats the matching and the fit in turn.
3. `summary` lets the matches correct the fitted flow, and computes its uncertainty.
4. `painting` replaces the car's flow if that uncertainty is small, except where the matches contradict it.

Before the stage, `splitting` uses the same fit to divide the regions of a class map into their cars.
"""
