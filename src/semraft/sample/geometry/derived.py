"""A cache of images that are derived from a frame, which is used by two pairs and several stages."""

import weakref
from collections.abc import Callable, Hashable
from functools import wraps
from typing import Any, Concatenate, cast

import cv2
import numpy as np

type Derivation[**Arguments] = Callable[Concatenate[np.ndarray, Arguments], np.ndarray]
type PairDerivation[Result] = Callable[[np.ndarray, np.ndarray], Result]

_derived: dict[int, dict[Hashable, np.ndarray]] = {}
"""The cache of each image that was passed to `enable_cache`, by the image's `id`."""


def enable_cache(*images: np.ndarray) -> None:
    """Mark images as immutable, so that results derived from them are cached for their lifetime."""
    for image in images:
        if id(image) not in _derived:
            _derived[id(image)] = {}
            weakref.finalize(image, _derived.pop, id(image), None)


def cache_of(image: np.ndarray) -> dict[Hashable, Any] | None:
    """Return the cache that lives as long as an image, or None if `enable_cache` has not given it one."""
    return _derived.get(id(image))


def once_per_frame[**Arguments](function: Derivation[Arguments]) -> Derivation[Arguments]:
    """Cache a function's result for each image that has a cache. The result must not be modified."""

    @wraps(function)
    def derive(image: np.ndarray, /, *arguments: Arguments.args, **options: Arguments.kwargs) -> np.ndarray:
        known, key = _derived.get(id(image)), (function, arguments, *options.items())
        if known is not None and key in known:
            return known[key]
        result = function(image, *arguments, **options)
        if known is not None and not np.may_share_memory(result, image):  # A view would keep its image alive.
            result = known.setdefault(key, result)  # Another thread may have been faster.
            enable_cache(result)
        return result

    return derive


def once_per_pair[Result](function: PairDerivation[Result]) -> PairDerivation[Result]:
    """Cache a function's result for an image with a cache and its latest partner. Do not modify it."""

    @wraps(function)
    def derive(image1: np.ndarray, image2: np.ndarray) -> Result:
        known = cache_of(image1)
        if known is None or cache_of(image2) is None:
            return function(image1, image2)
        partner, result = known.get(function, (None, None))
        if partner is None or partner() is not image2:
            result = function(image1, image2)
            known[function] = weakref.ref(image2), result
        return cast(Result, result)

    return derive


@once_per_frame
def to_gray(image: np.ndarray) -> np.ndarray:
    """Convert an RGB image to gray levels."""
    return cv2.cvtColor(image, cv2.COLOR_RGB2GRAY)
