"""The innermost steps of the networks' kernels, written as Python that runs while Numba compiles.

A function with `@unrolled` receives a `Value` for each argument, and each operation on a value emits one
instruction into the calling kernel. Its lists and loops leave no trace, so a list of 24 sums becomes 24
registers. Numba would need a variable for each of them, and takes many seconds to compile such code.

Memory is named by a contiguous array, or by an address that counts floats (see `maps`). Nothing is checked.
"""
# mypy: ignore-errors

import inspect
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partialmethod
from typing import Any

import numba
from llvmlite import ir
from numba.core import cgutils, codegen, types
from numba.extending import lower_builtin, type_callable

# Numba's cache is keyed by these features, so a cached kernel always has the constants below.
_FEATURES = numba.config.CPU_FEATURES
_FEATURES = (codegen.get_host_cpu_features() if _FEATURES is None else _FEATURES).split(",")
LANES: int = 16 if "+avx512f" in _FEATURES else 8 if "+avx" in _FEATURES else 4
"""Number of floats in a vector register."""
REGISTERS: int = 32 if LANES == 16 or codegen.ll.get_process_triple().startswith(("aarch64", "arm64")) else 16

_INDEX = ir.IntType(64)
_INT = ir.IntType(32)
_FLOATS = ir.VectorType(ir.FloatType(), LANES)
_INTS = ir.VectorType(_INT, LANES)


class Value:
    """An integer, a condition, an array or a vector of LANES floats in the kernel that is being compiled."""

    __array_ufunc__ = None  # NumPy's scalars must leave their products with a value to this class.

    def __init__(self, builder: ir.IRBuilder, code: ir.Value) -> None:
        self.builder = builder
        self.code = code

    def operand(self, other: Any) -> ir.Value:
        """Return the code of another value, or of a Python number in this value's type."""
        if isinstance(other, Value):
            return other.code
        return _FLOATS([float(other)] * LANES) if self.code.type == _FLOATS else self.code.type(other)

    def _combine(self, name, other, swap=False):
        operands = (self.code, self.operand(other))[:: -1 if swap else 1]
        if self.code.type == _FLOATS:
            return Value(self.builder, getattr(self.builder, f"f{name}")(*operands, flags=["contract"]))
        return Value(self.builder, getattr(self.builder, name)(*operands))

    def _compare(self, relation, other):
        compare = self.builder.fcmp_ordered if self.code.type == _FLOATS else self.builder.icmp_signed
        return Value(self.builder, compare(relation, self.code, self.operand(other)))

    __add__ = __radd__ = partialmethod(_combine, "add")
    __mul__ = __rmul__ = partialmethod(_combine, "mul")
    __sub__ = partialmethod(_combine, "sub")
    __floordiv__ = partialmethod(_combine, "udiv")
    __rtruediv__ = partialmethod(_combine, "div", swap=True)
    __lt__ = partialmethod(_compare, "<")
    __gt__ = partialmethod(_compare, ">")
    equals = partialmethod(_compare, "==")

    def __bool__(self) -> bool:
        raise TypeError("a value is not known while the kernel is compiled: use `when` or `select`")


def unrolled(function: Callable[..., None]) -> Any:
    """Let kernels call a function of values, which returns nothing. A float arrives in all lanes."""

    def result_type(*_):
        return types.void

    def emit(context, builder, signature, arguments):
        # LLVM would take seconds to unroll and vectorize the loops around these steps, and gain nothing.
        builder.function.attributes.add("optsize")
        function(*(_wrap(context, builder, *pair) for pair in zip(signature.args, arguments, strict=True)))
        return context.get_dummy_value()

    result_type.pysig = inspect.signature(function)
    type_callable(function)(lambda _: result_type)
    lower_builtin(function, types.VarArg(types.Any))(emit)
    return function


def _wrap(context, builder, kind, code):
    if isinstance(kind, types.BaseNamedTuple):
        fields = zip(kind, cgutils.unpack_tuple(builder, code), strict=True)
        return kind.instance_class(*(_wrap(context, builder, *field) for field in fields))
    if isinstance(kind, types.Array):
        code = context.make_array(kind)(context, builder, code).data
    elif isinstance(kind, types.Float):
        code = _splat(builder, context.cast(builder, code, kind, types.float32))
    elif isinstance(kind, types.Integer):
        code = context.cast(builder, code, kind, types.int64)
    return Value(builder, code)


def _splat(builder, scalar):
    vector = builder.insert_element(ir.VectorType(scalar.type, LANES)(None), scalar, _INT(0))
    return builder.shuffle_vector(vector, vector, _INTS(None))


def _call(builder, name, result, *arguments):
    kind = ir.FunctionType(result, [argument.type for argument in arguments])
    return builder.call(cgutils.get_or_insert_function(builder.module, kind, name), arguments)


def _pointer(memory, at):
    builder = memory.builder
    start = memory.code
    if start.type == _INDEX:
        start = builder.inttoptr(builder.shl(start, _INDEX(2)), ir.FloatType().as_pointer())
    return builder.gep(start, [at.code if isinstance(at, Value) else _INDEX(at)])


def _vector_pointer(memory, at):
    pointer = _pointer(memory, at)
    kind = ir.VectorType(pointer.type.pointee, LANES)
    return memory.builder.bitcast(pointer, kind.as_pointer()), kind


def _first_lanes(count):
    limit = _splat(count.builder, count.builder.trunc(count.code, _INT))
    return count.builder.icmp_signed("<", _INTS(list(range(LANES))), limit)


def _masked(action, kind):
    return f"llvm.masked.{action}.v{LANES}{kind.element.intrinsic_name}.p0"


def constant(number: float, like: Value) -> Value:
    """Return a number as a value of the type of `like`."""
    return Value(like.builder, like.operand(number))


def read(memory: Value, at: Value | int = 0, count: Value | None = None) -> Value:
    """Read a vector, or its first `count` lanes and zeros. An array of uint16 holds bfloat16."""
    builder = memory.builder
    pointer, kind = _vector_pointer(memory, at)
    if count is None:
        vector = builder.load(pointer, align=1)
    else:
        slot = cgutils.alloca_once(builder, kind)
        # Masks are slow on many processors, so whole vectors go without.
        with builder.if_else((count < LANES).code) as (partial, whole):
            with partial:
                arguments = pointer, _INT(1), _first_lanes(count), kind(None)
                builder.store(_call(builder, _masked("load", kind), kind, *arguments), slot)
            with whole:
                builder.store(builder.load(pointer, align=1), slot)
        vector = builder.load(slot)
    if kind != _FLOATS:
        vector = builder.bitcast(builder.shl(builder.zext(vector, _INTS), _INTS(16)), _FLOATS)
    return Value(builder, vector)


def write(memory: Value, at: Value | int, value: Value, count: Value | None = None) -> None:
    """Write a vector, or its first `count` lanes."""
    builder = memory.builder
    pointer, kind = _vector_pointer(memory, at)
    vector = value.code if kind == _FLOATS else builder.trunc(_round_to_bfloat16(builder, value.code), kind)
    if count is None:
        builder.store(vector, pointer, align=1)
        return
    with builder.if_else((count < LANES).code) as (partial, whole):
        with partial:
            _call(
                builder, _masked("store", kind), ir.VoidType(), vector, pointer, _INT(1), _first_lanes(count)
            )
        with whole:
            builder.store(vector, pointer, align=1)


def _round_to_bfloat16(builder, vector):
    """Round to nearest, ties to even: add just under half a unit, plus 1 if the upper half is odd."""
    bits = builder.bitcast(vector, _INTS)
    is_odd = builder.and_(builder.lshr(bits, _INTS(16)), _INTS(1))
    return builder.lshr(builder.add(bits, builder.add(is_odd, _INTS(0x7FFF))), _INTS(16))


def broadcast(memory: Value, at: Value | int = 0) -> Value:
    """Read one float into all lanes."""
    return Value(memory.builder, _splat(memory.builder, memory.builder.load(_pointer(memory, at))))


def gather(memory: Value, places: Iterable[Value]) -> Value:
    """Read each lane of a vector from its own place."""
    builder = memory.builder
    vector = _FLOATS(None)
    for lane, at in enumerate(places):
        vector = builder.insert_element(vector, builder.load(_pointer(memory, at)), _INT(lane))
    return Value(builder, vector)


def write_lane(memory: Value, at: Value | int, value: Value, lane: int = 0) -> None:
    """Write one lane of a vector."""
    memory.builder.store(memory.builder.extract_element(value.code, _INT(lane)), _pointer(memory, at))


def add_lanes(value: Value) -> Value:
    """Return a vector whose first lane is the sum of all lanes."""
    distance = LANES
    while distance := distance // 2:
        partners = _INTS([lane ^ distance for lane in range(LANES)])
        value = value + Value(value.builder, value.builder.shuffle_vector(value.code, value.code, partners))
    return value


def prefetch(memory: Value, at: Value | int, level: int = 2) -> None:
    """Start to load a line into this level of the caches. The address need not be valid."""
    pointer = memory.builder.bitcast(_pointer(memory, at), cgutils.voidptr_t)
    _call(memory.builder, "llvm.prefetch.p0", ir.VoidType(), pointer, _INT(0), _INT(4 - level), _INT(1))


def when(condition: Value) -> AbstractContextManager:
    """Run a `with` block only if a condition holds. The values that it computes end with it."""
    return condition.builder.if_then(condition.code)


@contextmanager
def loop(stop: Value, step: Value | int = 1) -> Iterator[Value]:
    """Repeat a `with` block for each index in `range(0, stop, step)`."""
    with cgutils.for_range_slice(stop.builder, _INDEX(0), stop.code, stop.operand(step)) as (index, _):
        yield Value(stop.builder, index)


def select(condition: Value, replacement: Value | float, value: Value) -> Value:
    """Replace a value where a condition holds."""
    return Value(value.builder, value.builder.select(condition.code, value.operand(replacement), value.code))


def at_least(value: Value, bound: Value | float) -> Value:
    """Clamp a value from below, and keep NaN."""
    return select(value < bound, bound, value)


def at_most(value: Value, bound: Value | float) -> Value:
    """Clamp a value from above, and keep NaN."""
    return select(value > bound, bound, value)


def shift_bits(value: Value, places: int) -> Value:
    """Shift the bits of each float to the left."""
    bits = value.builder.shl(value.builder.bitcast(value.code, _INTS), _INTS(places))
    return Value(value.builder, value.builder.bitcast(bits, _FLOATS))


def sum_over(count: Value, terms: Callable[[Value], Iterable[Value]]) -> list[Value]:
    """Sum each of the vectors `terms(index)` over `range(count)` in a loop. The count is at least 1."""
    builder = count.builder
    before = builder.block
    body = builder.append_basic_block("sum")
    builder.branch(body)
    builder.position_at_end(body)
    index = builder.phi(_INDEX)
    earlier = []
    sums = []
    for term in terms(Value(builder, index)):  # Adding each term at once keeps few values in registers.
        last = builder.block
        builder.position_at_start(body)
        earlier.append(builder.phi(_FLOATS))
        builder.position_at_end(last)
        sums.append(Value(builder, earlier[-1]) + term)
    following = Value(builder, index) + 1
    for variable, value in zip((index, *earlier), (following, *sums), strict=True):
        variable.add_incoming(variable.type(None), before)
        variable.add_incoming(value.code, last)
    after = builder.append_basic_block("summed")
    builder.cbranch((following < count).code, body, after)
    builder.position_at_end(after)
    return sums
