"""The path of `ObjectMotion` that stored pickles name. The code is in `semraft.drive`."""
