"""The parts of `make gpu-check` (docs/train.md), and the results that they are expected to give.

The expectations come from operation counts, not from measurements. They assume an H200 at 90 % of its
bandwidth and 80 % of its arithmetic throughput.

- agreement: In bfloat16, the EPE is within 0.5 % of float32 on pixels faster than 40 px. In float32, the mean
  difference from the CPU is at most 0.001 px.
- lookups: `look_up` and its backward pass reach over 60 % of a copy's bandwidth. `correlate` reaches 40 to
  60 % of its L1 bound, and its backward pass a fifth, because of atomics. `localcorr` is 1.5 to 2.5 times
  slower, and 3 to 6 times slower with gradients.
- speed: The stored volume is faster than on-demand correlation, except for inference at 1080p.
- steps: A bfloat16 step of RAFT large at 6 x 288x960 takes 0.9 to 1.2 times torchvision's time, with one
  synchronization.
- layouts: The flows differ only by rounding. An alternative is faster if "default / this" is above 1.
- resume: The resumed run is bit-identical with `--deterministic`.
- adapt: The held-out Fl falls.
- feeding: 16 workers deliver 100 to 160 samples per second from 1080p JPEG files.
"""
