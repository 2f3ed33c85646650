"""The type checker of jaxtyping's import hook, for the packages that pyproject.toml lists in `addopts`."""

import jaxtyping
from beartype import BeartypeConf, beartype

typechecked = beartype(conf=BeartypeConf(is_pep484_tower=True))  # An int is a float.

# On Windows, NumPy has two types for a 32-bit integer, and jaxtyping knows only one of their names.
for _kind in (jaxtyping.Int32, jaxtyping.Int, jaxtyping.Integer):
    _kind.dtypes += ("intc",)
for _kind in (jaxtyping.UInt32, jaxtyping.Integer):
    _kind.dtypes += ("uintc",)
