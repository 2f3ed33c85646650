"""The documented path of `ObjectMotion`, which pickles name. The code is in `semraft.drive`."""
