"""The estimator of a drive, which serves single pairs, streams and videos. Read `step.py` first.

It opens no frames and writes no outputs. A network's flow and a detector's objects reach it as arguments.
"""
