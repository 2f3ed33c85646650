"""Checks that an option has a valid value."""

import math

from semraft.system import notices


def require(ok: bool, option: str, value: object, expected: str) -> None:
    """Raise a ValueError that names the option and its expected values, unless `ok` is true."""
    if not ok:
        raise ValueError(f"{notices.option(option)} is {value}: expected {expected}")


def require_range(owner: object, prefix: str, low: int, high: int | float, *names: str) -> None:
    """Raise a ValueError unless the named fields of `owner` are finite numbers from `low` to `high`."""
    expected = f"{low:g} or more" if math.isinf(high) else f"{low:g} to {high:g}"
    for name in names:
        value = getattr(owner, name)
        for number in value if isinstance(value, tuple) else (value,):
            fits = low <= number <= high and math.isfinite(number)  # False for NaN.
            require(fits, prefix + name, value, expected)
