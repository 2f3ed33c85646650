"""The flow of a drive: a stream of frames, and the job that writes its files, tables and overlay.

The entry points are `Stream`, `predict_video` and `predict_files`. The subpackages are:

- `feed`: the inputs that each pair gives to the estimator.
- `jobs`: the resumable job of one input.
- `scheduling`: the threads, processes and disk space of the jobs.
- `writers`: the output files.
- `calibration`: applying the estimators of `drive/camera_parameters` to videos.
"""
