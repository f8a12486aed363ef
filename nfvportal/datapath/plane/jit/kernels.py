"""Declares kernels: ``@compiled`` functions that Python calls, and the ``@inlined`` ones that they are made of.

The annotations of a kernel decide how it is called:

- A *standalone* kernel takes only ``int`` and ``ctypes.Array[Item]``, and returns an integer or nothing. Its signature
  is known in advance, and its machine code is loaded without numba.
- Any other is an *array* kernel. numba dispatches on the types of its arguments, so its set has a function ``warm_up``
  that calls it once.
"""

import ctypes
import inspect
from collections.abc import Callable
from functools import cached_property, update_wrapper
from importlib import import_module
from pathlib import Path
from typing import Any, ParamSpec, TypeVar, cast, get_args, get_origin

from nfvportal.datapath.plane.jit import builds, progress
from nfvportal.datapath.plane.jit.cache import cache_path, store
from nfvportal.datapath.plane.jit.machine_code import load_function
from nfvportal.datapath.plane.sources import source_digest

P = ParamSpec("P")
R = TypeVar("R")
F = TypeVar("F", bound=Callable[..., Any])

# All kernels of the modules imported so far.
declared: "list[Kernel]" = []


class Kernel:
    """A compiled function. The first call loads it, and compiles it if it is not cached."""

    def __init__(self, function: Callable[..., Any]) -> None:
        update_wrapper(self, function)
        self.py_func = function
        self.name = f"{function.__module__}.{function.__name__}"
        # Read now: an upgrade may replace the files while this process runs.
        self._digest = source_digest(function.__code__.co_filename)
        self._parameters = [_parameter_kind(one) for one in inspect.signature(function).parameters.values()]
        self.is_standalone = None not in self._parameters

    def __call__(self, *arguments: Any, **keywords: Any) -> Any:
        return self.entry(*arguments, **keywords)

    @cached_property
    def entry(self) -> Callable[..., Any]:
        """What a call runs.

        Raises:
            BuildError: a standalone kernel is not cached and cannot be compiled.
        """
        if not self.is_standalone:
            return cast(Callable[..., Any], self.dispatcher)
        if not self.path.exists():
            builds.run_build(self.py_func.__module__)
        if not self.path.exists():
            raise builds.BuildError(f"the source of {self.name} changed while this process ran; restart it")
        return load_function(self.path, self._parameters)

    @property
    def path(self) -> Path:
        """The cache file of a standalone kernel."""
        return cache_path(self.name, self._digest, ".code")

    @cached_property
    def dispatcher(self) -> Any:
        """numba's form of the function. Imports numba."""
        from nfvportal.datapath.plane.jit import compiler

        if self.is_standalone:
            return compiler.standalone_dispatcher(self.py_func)
        return compiler.array_dispatcher(self.py_func, self.name, self._digest)

    @property
    def _numba_type_(self) -> Any:
        """Lets other kernels call this one."""
        return self.dispatcher._numba_type_

    def compile(self) -> None:
        """Compile a standalone kernel in this process and cache it."""
        from nfvportal.datapath.plane.jit import compiler

        store(self.path, compiler.compile_standalone(self.dispatcher, self._parameters))
        progress.report_compiled(self.name)


def _parameter_kind(parameter: inspect.Parameter) -> Any:
    """Return ``int``, the item type of a ctypes array, or ``None`` for what only numba can pass."""
    if get_origin(parameter.annotation) is ctypes.Array:
        return get_args(parameter.annotation)[0]
    return int if parameter.annotation is int else None


def compiled(function: Callable[P, R]) -> Callable[P, R]:
    """Declare a kernel that Python and other kernels call."""
    declared.append(Kernel(function))
    return declared[-1]


def kernel_of(function: Callable[..., Any]) -> Kernel:
    """Return a ``@compiled`` function as the ``Kernel`` that it is."""
    assert isinstance(function, Kernel)
    return function


def inlined(function: F) -> F:
    """Mark a function that is compiled into the kernels that call it. For Python it stays a plain function."""
    return _marked(function, "inlined")


def intrinsic(function: Callable[..., Any]) -> Any:
    """Mark the definition of a numba intrinsic, without importing numba. Only kernels can call it."""
    return _marked(function, "intrinsic")


def external(function: F) -> F:
    """Mark a ctypes function of the C library, with ``int`` and ``long`` arguments, that kernels call."""
    return _marked(function, "external")


def _marked(function: F, role: str) -> F:
    vars(function)["jit_role"] = role
    return function


def load_all() -> None:
    """Load all standalone kernels imported so far, so that no call waits later and forked processes share them."""
    for kernel in declared:
        if kernel.is_standalone:
            _ = kernel.entry


def build(module: str) -> None:
    """Compile in this process what is missing of a kernel set; wait first for another process that builds it."""
    builds.lower_priority(0, 0)
    warm_up = getattr(import_module(module), "warm_up", None)
    stamp = builds.stamp_path(module)
    with progress.locked(module) as report:
        missing = [kernel for kernel in declared if kernel.is_standalone and not kernel.path.exists()]
        if stamp.exists():
            warm_up = None
        arrays = [kernel for kernel in declared if warm_up and not kernel.is_standalone]
        report.expect(kernel.name for kernel in missing + arrays)
        for kernel in missing:
            kernel.compile()
        if warm_up:
            warm_up()
        store(stamp, b"")
