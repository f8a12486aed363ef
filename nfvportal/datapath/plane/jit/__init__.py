"""The JIT pipeline: declares, compiles, caches and loads kernels. ``../README.md`` has an example.

Kernels (``kernels.py``) neither hold the GIL nor allocate memory. Standalone ones are loaded without numba and, on
x86-64, without LLVM, which saves their memory. ``kernel_of(function).py_func`` is a kernel as plain Python.

A package with kernels has a module ``warming`` that imports them all: its *kernel set*. An app lists that module under
``kernels`` in its manifest. A kernel that is called before it is cached is compiled then.

==================================  ==========================================
to                                  use
==================================  ==========================================
compile a set ahead of time         ``python -m nfvportal.datapath.plane.jit MODULE``
start a background build            ``builds.is_ready(module)``
block until a set is compiled       ``builds.wait_until_ready(module)``
read the progress of a build        ``progress.progress_of(module)``
==================================  ==========================================

A build runs in its own process, never at real-time priority, and holds the lock of its set; different sets compile in
parallel. A cache key covers the kernel's file and all project files that it imports with ``from ... import``, directly
or not, because numba's own cache watches only the first. The cache is the first writable one of ``$NFV_CACHE_DIR``,
``$NUMBA_CACHE_DIR/nfvportal``, ``__pycache__/kernels`` in a checkout, ``$XDG_CACHE_HOME/nfvportal`` and a private
temporary directory. It can be deleted while nothing runs. Its files are executed, so restrict write access.
"""
