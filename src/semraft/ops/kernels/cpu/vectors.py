"""Short vectors of a fixed length for Numba kernels, which LLVM maps to any processor's SIMD registers.

Numba vectorizes only long and simple loops. The kernels of the scene have many short ones, over the levels,
features or proposals of one pixel. A vector supports indexing, arithmetic, `<`, `>=`, `&`, `>>`, `min` and
`max`, also with a scalar, which is converted to the vector's type. Indices are flat, and are not checked.
"""
# mypy: ignore-errors

import operator

from llvmlite import ir
from numba.core import cgutils, types
from numba.extending import intrinsic, lower_builtin, models, register_model, type_callable


class Vector(types.Type):
    """The Numba type of `lanes` numbers of one `dtype`."""

    def __init__(self, dtype: types.Type, lanes: int) -> None:
        self.dtype, self.lanes, self.is_float = dtype, lanes, isinstance(dtype, types.Float)
        super().__init__(f"Vector({dtype}, {lanes})")


@register_model(Vector)
class _Model(models.PrimitiveModel):
    def __init__(self, manager, kind) -> None:
        super().__init__(
            manager, kind, ir.VectorType(manager.lookup(kind.dtype).get_value_type(), kind.lanes)
        )


def _shuffle(builder, vector, lanes):
    return builder.shuffle_vector(
        vector, vector, ir.Constant(ir.VectorType(ir.IntType(32), len(lanes)), lanes)
    )


def _as_vectors(context, builder, values, value_types, kind):
    for value, dtype in zip(values, value_types, strict=True):
        if not isinstance(dtype, Vector):
            empty, scalar = (
                context.get_value_type(kind)(None),
                context.cast(builder, value, dtype, kind.dtype),
            )
            value = _shuffle(
                builder, builder.insert_element(empty, scalar, cgutils.int32_t(0)), [0] * kind.lanes
            )
        yield value


def _apply(builder, name, kind, left, right):
    """Emit the instruction of an operator. `min` and `max` return their second operand for NaN."""
    if name in ("min", "max"):
        return builder.select(_apply(builder, "<" if name == "min" else ">", kind, left, right), left, right)
    if name.isidentifier():
        return getattr(builder, "f" * kind.is_float + name)(left, right)
    if kind.is_float:
        return builder.fcmp_ordered(name, left, right)
    return (builder.icmp_signed if kind.dtype.signed else builder.icmp_unsigned)(name, left, right)


def _define(function, name):
    def result(left, right):
        kind = left if isinstance(left, Vector) else right
        if isinstance(kind, Vector):
            return kind if name.isidentifier() else Vector(types.boolean, kind.lanes)

    def lower(context, builder, signature, values):
        kind = next(operand for operand in signature.args if isinstance(operand, Vector))
        return _apply(builder, name, kind, *_as_vectors(context, builder, values, signature.args, kind))

    type_callable(function)(lambda _: result)
    for operands in ((Vector, Vector), (Vector, types.Number), (types.Number, Vector)):
        lower_builtin(function, *operands)(lower)


for _name in ("add", "sub", "mul"):
    _define(getattr(operator, _name), _name)
    _define(getattr(operator, "i" + _name), _name)
for _pair in {operator.truediv: "div", operator.and_: "and_", operator.rshift: "lshr", min: "min"}.items():
    _define(*_pair)
for _pair in {max: "max", operator.lt: "<", operator.ge: ">="}.items():
    _define(*_pair)


@type_callable(operator.getitem)
def _type_lane(_):
    return lambda vector, index: vector.dtype if isinstance(vector, Vector) else None


@lower_builtin(operator.getitem, Vector, types.Integer)
def _read_lane(context, builder, signature, values):
    return builder.extract_element(*values)


def _address(context, builder, signature, values, kind):
    data = context.make_array(signature.args[0])(context, builder, values[0]).data
    return builder.bitcast(builder.gep(data, [values[1]]), context.get_value_type(kind).as_pointer())


@intrinsic(prefer_literal=True)
def load(_, array, index, lanes):
    """Read from a C-contiguous array. `lanes` is a constant, or a tuple whose length counts."""
    kind = Vector(array.dtype, lanes.count if isinstance(lanes, types.UniTuple) else lanes.literal_value)

    def generate(context, builder, signature, values):
        return builder.load(_address(context, builder, signature, values, kind), align=1)

    return (kind(array, types.intp, lanes), generate) if array.layout == "C" else None


@intrinsic
def store(_, array, index, vector):
    """Write to a C-contiguous array of the vector's type."""

    def generate(context, builder, signature, values):
        builder.store(values[2], _address(context, builder, signature, values, vector), align=1)

    fits = array.layout == "C" and array.dtype == vector.dtype
    return (types.void(array, types.intp, vector), generate) if fits else None


@intrinsic
def where(_, condition, vector, other):
    """Take the lanes of `vector` in which the condition holds, and else those of a vector or a scalar."""

    def generate(context, builder, signature, values):
        return builder.select(values[0], *_as_vectors(context, builder, values[1:], (vector, other), vector))

    return vector(condition, vector, other), generate


@intrinsic
def convert(_, vector, dtype):
    """Convert each lane like `astype`: between float32 and int32, to fewer bits, or from unsigned to more."""
    kind = Vector(dtype.dtype, vector.lanes)
    name = "zext" if kind.dtype.bitwidth > vector.dtype.bitwidth else "trunc"
    name = "fptosi" if vector.is_float else "sitofp" if kind.is_float else name

    def generate(context, builder, signature, values):
        return getattr(builder, name)(values[0], context.get_value_type(kind))

    return kind(vector, dtype), generate


@intrinsic
def view(_, vector, dtype):
    """Read the same bytes as another type."""
    kind = Vector(dtype.dtype, vector.lanes * vector.dtype.bitwidth // dtype.dtype.bitwidth)

    def generate(context, builder, signature, values):
        return builder.bitcast(values[0], context.get_value_type(kind))

    return kind(vector, dtype), generate


def _reduction(name):
    def reduce(_, vector):
        def generate(context, builder, signature, values):
            value, lanes = values[0], vector.lanes
            while lanes := lanes // 2:
                halves = (_shuffle(builder, value, list(range(at, at + lanes))) for at in (0, lanes))
                value = _apply(builder, name, vector, *halves)
            return builder.extract_element(value, cgutils.int32_t(0))

        return vector.dtype(vector), generate

    return intrinsic(reduce)


lane_sum, lane_min, lane_max = map(_reduction, ("add", "min", "max"))
"""Reduce a vector, whose length is a power of 2, to a scalar."""
