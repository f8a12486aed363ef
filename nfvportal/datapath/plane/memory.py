"""Memory by its address, for compiled loops: shared between processes, and read where a packet lies in it.

An address is the same in a process and in all that it forks. Values are signed words of 64 bits whatever their width in
memory; narrower ones are never negative. Nobody checks addresses.
"""

from collections.abc import Callable
from typing import Any, cast

from nfvportal.datapath.plane.jit.kernels import inlined, intrinsic

_LINE_BYTES = 64


def _compiler_modules() -> tuple[Any, Any]:
    """Return llvmlite's ``ir`` and numba's ``types``. Intrinsics need them only while they are compiled."""
    from llvmlite import ir
    from numba import types

    return ir, types


def _load(bits: int, *, is_network_order: bool = False, is_acquiring: bool = False) -> Callable[[int], int]:
    """Return a function that reads ``bits`` at an address."""

    @intrinsic
    def load(_context: Any, _address: Any) -> Any:
        ir, types = _compiler_modules()

        def code(_context: Any, builder: Any, _signature: Any, arguments: Any) -> Any:
            kind = ir.IntType(bits)
            place = builder.inttoptr(arguments[0], kind.as_pointer())
            if is_acquiring:
                return builder.load_atomic(place, "acquire", bits // 8)
            value = builder.load(place, align=1)
            if is_network_order:
                value = builder.bswap(value)
            return builder.zext(value, ir.IntType(64)) if bits < 64 else value

        return types.int64(types.int64), code

    return cast(Callable[[int], int], load)


def _store(
    bits: int, *, is_network_order: bool = False, is_releasing: bool = False
) -> Callable[[int, int], None]:
    """Return a function that writes the lowest ``bits`` of a word to an address."""

    @intrinsic
    def store(_context: Any, _address: Any, _value: Any) -> Any:
        ir, types = _compiler_modules()

        def code(context: Any, builder: Any, _signature: Any, arguments: Any) -> Any:
            kind = ir.IntType(bits)
            place = builder.inttoptr(arguments[0], kind.as_pointer())
            value = builder.trunc(arguments[1], kind) if bits < 64 else arguments[1]
            if is_network_order:
                value = builder.bswap(value)
            if is_releasing:
                builder.store_atomic(value, place, "release", bits // 8)
            else:
                builder.store(value, place, align=1)
            return context.get_dummy_value()

        return types.void(types.int64, types.int64), code

    return cast(Callable[[int, int], None], store)


load8, load16, load32, load64 = (_load(bits) for bits in (8, 16, 32, 64))
# In the order of the network: numbers in headers.
net16, net32 = (_load(bits, is_network_order=True) for bits in (16, 32))
store8, store16, store32, store64 = (_store(bits) for bits in (8, 16, 32, 64))
store_net16, store_net32 = (_store(bits, is_network_order=True) for bits in (16, 32))
# What others wrote before they wrote this is seen by whoever reads it. Addresses are multiples of 8.
load_shared, store_shared = _load(64, is_acquiring=True), _store(64, is_releasing=True)


@inlined
def add64(address: int, count: int) -> None:
    """Add to a word; not atomic."""
    store64(address, load64(address) + count)


def _in_order(_context: Any) -> Any:
    """Keep the compiler from moving any reading or writing across this line: a process may be killed between two."""

    ir, types = _compiler_modules()

    def code(context: Any, builder: Any, _signature: Any, _arguments: Any) -> Any:
        nothing = ir.FunctionType(ir.VoidType(), [])
        builder.call(ir.InlineAsm(nothing, "", "~{memory}", side_effect=True), [])
        return context.get_dummy_value()

    return types.void(), code


def _fence(_context: Any) -> Any:
    """Let all processors see what was written so far before anything is read after this line."""

    _, types = _compiler_modules()

    def code(context: Any, builder: Any, _signature: Any, _arguments: Any) -> Any:
        builder.fence("seq_cst")
        return context.get_dummy_value()

    return types.void(), code


def _prefetch(_context: Any, _address: Any) -> Any:
    """Have the cache line of an address fetched, without waiting for it. Any address will do."""

    ir, types = _compiler_modules()

    def code(context: Any, builder: Any, _signature: Any, arguments: Any) -> Any:
        pointer, number = ir.IntType(8).as_pointer(), ir.IntType(32)
        kind = ir.FunctionType(ir.VoidType(), [pointer, number, number, number])
        call = builder.module.declare_intrinsic("llvm.prefetch.p0", fnty=kind)
        builder.call(call, [builder.inttoptr(arguments[0], pointer), number(0), number(3), number(1)])
        return context.get_dummy_value()

    return types.void(types.int64), code


prefetch = cast(Callable[[int], None], intrinsic(_prefetch))


@inlined
def fetch(address: int, size: int) -> None:
    """Ask for bytes that will be read soon: cache lines of another processor come faster together than in turn."""
    for line in range(address & -_LINE_BYTES, address + size, _LINE_BYTES):
        prefetch(line)


# Functions without arguments: what the compiler adds is not theirs.
in_order = cast(Callable[[], None], intrinsic(_in_order))
fence = cast(Callable[[], None], intrinsic(_fence))
