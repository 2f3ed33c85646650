"""The tests of semraft. Helper processes (`python -m tests.NAME`) import this module too."""

import gc

# With the default of 700 allocations, scanning the objects of torch takes a tenth of a short process's time.
gc.set_threshold(100_000)
