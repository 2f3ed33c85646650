"""Readable placeholders for optional values in `--help`: `--pairs INT` instead of `--pairs {None}|INT`."""

from dataclasses import replace
from typing import Any, get_args

import tyro
from tyro.constructors import ConstructorRegistry, PrimitiveConstructorSpec, PrimitiveTypeInfo


def _optional_without_none(info: PrimitiveTypeInfo) -> PrimitiveConstructorSpec[Any] | None:
    """Remove `None` from the placeholder of an optional type, but keep accepting the word as a value."""
    if type(None) not in get_args(info.type) or tyro.conf.DisallowNone in info.markers:
        return None
    spec = ConstructorRegistry.get_primitive_spec(
        replace(info, markers={*info.markers, tyro.conf.DisallowNone})
    )
    if not isinstance(spec, PrimitiveConstructorSpec):
        return None
    return replace(
        spec, instance_from_str=lambda words: None if words == ["None"] else spec.instance_from_str(words)
    )


def plain_metavars() -> ConstructorRegistry:
    """Return the `registry` argument of `tyro.cli` that gives optional values a plain placeholder."""
    registry = ConstructorRegistry()
    registry.primitive_rule(_optional_without_none)
    return registry
