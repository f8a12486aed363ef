"""Everything that needs numba. Imported on demand, so that processes with standalone kernels never load it."""

import ctypes
import hashlib
import pickle
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path
from types import FunctionType
from typing import Any, Final

import numpy as np
from numba import from_dtype, njit, types
from numba.core.caching import NullCache
from numba.core.compiler import CompileResult
from numba.core.registry import cpu_target
from numba.core.runtime.nrt import rtsys
from numba.core.serialize import dumps
from numba.extending import intrinsic, typeof_impl

from nfvportal.datapath.plane.jit.cache import cache_path, store
from nfvportal.datapath.plane.jit.progress import report_compiled
from nfvportal.datapath.plane.records import RecordType

# Kernels neither hold the GIL nor count references, so they cannot allocate.
_OPTIONS: Final[dict[str, Any]] = {
    "nogil": True,
    "error_model": "numpy",
    "_nrt": False,
    "no_cfunc_wrapper": True,
}
_C_FUNCTION: Final[type] = vars(ctypes)["_CFuncPtr"]
_typeof_other_c_function: Final = typeof_impl.dispatch(_C_FUNCTION)
_C_TYPES: Final[dict[Any, Any]] = {ctypes.c_int: types.int32, ctypes.c_long: types.int64}


def _dispatcher(function: Callable[..., Any], **options: Any) -> Any:
    dispatcher: Any = njit(**_OPTIONS, **options)(function)
    if dispatcher is not function:  # NUMBA_DISABLE_JIT returns the function itself
        # numba would compile a callee again for each constant that it is called with; LLVM folds constants anyway.
        template_for = dispatcher.get_call_template
        dispatcher.get_call_template = lambda arguments, keywords: template_for(
            tuple(map(types.unliteral, arguments)), keywords
        )
    return dispatcher


def standalone_dispatcher(function: Callable[..., Any]) -> Any:
    """Return numba's dispatcher for a kernel that is only called as machine code."""
    # Unless it is set, a kernel inherits this option from an inlined function that happens to need it first.
    return _dispatcher(function, forceinline=False, no_cpython_wrapper=True)


def compile_standalone(dispatcher: Any, parameters: Sequence[Any]) -> bytes:
    """Return the file that ``machine_code.load_function`` loads for these parameters."""
    signature = tuple(
        types.int64 if kind is int else types.Array(from_dtype(np.dtype(kind)), 1, "C") for kind in parameters
    )
    dispatcher.compile(signature)
    result = dispatcher.overloads[signature]
    return bytes(result.fndesc.llvm_func_name.encode() + b"\n" + result.library._get_compiled_object())


def array_dispatcher(function: Callable[..., Any], name: str, digest: str) -> Any:
    """Return numba's dispatcher for a kernel that takes numpy arrays; it compiles or loads at its first call."""
    dispatcher = _dispatcher(function)
    if dispatcher is not function:
        dispatcher._cache = _SignatureCache(name, digest)
    return dispatcher


class _SignatureCache(NullCache):
    """Stores each signature of an array kernel in the kernel cache. numba's own cache ignores imported files."""

    def __init__(self, name: str, digest: str) -> None:
        self._name = name
        self._digest = digest

    def load_overload(self, signature: Any, context: Any) -> Any:
        # Not context.refresh(): it imports everything that compiling needs, which takes a third of a second.
        rtsys.initialize(context)
        try:
            stored_signature, parts = pickle.loads(self._path(signature).read_bytes())  # noqa: S301  # our own file
        except (OSError, EOFError, pickle.UnpicklingError, AttributeError, ImportError):
            return None  # missing, damaged, or refers to a class that no longer exists
        if stored_signature != signature:
            return None
        report_compiled(self._name)
        return CompileResult._rebuild(context, *parts)  # type: ignore[no-untyped-call]

    def save_overload(self, signature: Any, result: Any) -> None:
        if not result.library.has_dynamic_globals:  # such addresses are valid in this process only
            with suppress(OSError):  # the kernel works without its file
                store(self._path(signature), dumps((signature, result._reduce())))  # type: ignore[no-untyped-call]
        report_compiled(self._name)

    def _path(self, signature: Any) -> Path:
        types_digest = hashlib.sha256(str(signature).encode()).hexdigest()[:8]
        return cache_path(f"{self._name}.{types_digest}", self._digest, ".overload")


@cache
def _inlined_dispatcher(function: FunctionType) -> Any:
    return _dispatcher(function, forceinline=True, no_cpython_wrapper=True)


@cache
def _intrinsic_type(function: FunctionType) -> Any:
    defined = intrinsic(function)
    cpu_target.typing_context.refresh()
    return cpu_target.typing_context.resolve_value_type(defined)


@typeof_impl.register(FunctionType)
def _typeof_function(function: FunctionType, context: Any) -> Any:
    """Tell numba what the functions marked in ``kernels.py`` are; leave all others to it."""
    match getattr(function, "jit_role", None):
        case "inlined":
            return types.Dispatcher(_inlined_dispatcher(function))
        case "intrinsic":
            return _intrinsic_type(function)
    return typeof_impl.dispatch(object)(function, context)


@typeof_impl.register(RecordType)
def _typeof_record(record: RecordType, _context: Any) -> Any:
    """Treat a record like a module, whose attributes numba compiles as constants."""
    return types.Module(record)  # type: ignore[no-untyped-call]


@typeof_impl.register(_C_FUNCTION)
def _typeof_c_function(function: Any, context: Any) -> Any:
    """Call the functions of ``system_calls.py`` by name: their addresses differ between processes."""
    if getattr(function, "jit_role", None) != "external":
        return _typeof_other_c_function(function, context)
    signature = _C_TYPES[function.restype](*(_C_TYPES[kind] for kind in function.argtypes))
    return types.ExternalFunction(function.__name__, signature)
