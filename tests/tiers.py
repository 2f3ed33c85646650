"""The depth of the tests that both CI and `make test-all` run."""

import os

IS_THOROUGH = bool(os.environ.get("SEMRAFT_THOROUGH_TESTS"))
"""`make test-all` sets it."""


def search_size(short: int, thorough: int) -> int:
    """Return the number of cases of a random search. The short one must still reach all of its code."""
    return thorough if IS_THOROUGH else short


def search_seeds(variable: str, short: int, thorough: int) -> range:
    """Return the seeds of a search, unless an environment variable states a range such as `0:5000`."""
    if stated := os.environ.get(variable):
        return range(*map(int, stated.split(":")))
    return range(search_size(short, thorough))
