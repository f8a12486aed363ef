"""Loads standalone kernels without numba: with ``linker.py``, or with LLVM where that does not support the file.

A file holds the symbol of the function, a newline, and an object file.
"""

import ctypes
import logging
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from nfvportal.datapath.plane.jit.linker import UnsupportedObjectError, link

logger = logging.getLogger(__name__)
_engines: list[Any] = []  # own the machine code


def load_function(path: Path, parameters: Sequence[Any]) -> Callable[..., int]:
    """Return the function of a file.

    Args:
        parameters: for each one ``int``, or the item type of a ctypes array.

    Raises:
        OSError: the file cannot be read.
    """
    word_count = sum(1 if kind is int else 7 for kind in parameters)
    # numba's calling convention: where to put the result and an exception, then the arguments; 0 means success.
    prototype = ctypes.CFUNCTYPE(
        ctypes.c_int32, ctypes.c_void_p, ctypes.c_void_p, *[ctypes.c_int64] * word_count
    )
    function = prototype(_load(path))
    result, exception = ctypes.c_int64(), ctypes.c_void_p()
    outputs = ctypes.byref(result), ctypes.byref(exception)

    def call(*words: int) -> int:
        # -2 is a successful return of None.
        if function(*outputs, *words) not in (0, -2):
            raise RuntimeError(f"the kernel {path.stem} raised an exception")
        return result.value

    def call_with_arrays(*arguments: Any) -> int:
        return call(*(word for argument in arguments for word in _words(argument)))

    return call if word_count == len(parameters) else call_with_arrays


def _load(path: Path) -> int:
    symbol, _, code = path.read_bytes().partition(b"\n")
    try:
        return link(code, symbol)
    except UnsupportedObjectError as error:
        logger.debug("LLVM links %s because of %s", path.name, error)
        return _link_with_llvm(code, symbol)


def _link_with_llvm(code: bytes, symbol: bytes) -> int:
    import llvmlite.binding as llvm

    llvm.initialize_native_target()
    llvm.initialize_native_asmprinter()
    machine = llvm.Target.from_default_triple().create_target_machine()
    engine = llvm.create_mcjit_compiler(llvm.parse_assembly(""), machine)
    engine.add_object_file(llvm.ObjectFileRef.from_data(code))
    engine.finalize_object()
    _engines.append(engine)
    return int(engine.get_function_address(symbol.decode()))


def _words(argument: Any) -> tuple[int, ...]:
    """Return an argument as numba passes it. An array: two owners (none), length, item size, address, shape, stride."""
    if isinstance(argument, int):
        return (argument,)
    item_bytes = ctypes.sizeof(argument._type_)
    return 0, 0, len(argument), item_bytes, ctypes.addressof(argument), len(argument), item_bytes
