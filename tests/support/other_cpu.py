"""Lets numba compile for another CPU, also one of another architecture. The code must not run in this process."""

import platform
import sys


def compile_for(machine: str, cpu: str, flags: str) -> None:
    """Take a CPU for the host's. Call this before numba or a module with kernels is imported.

    Args:
        machine: as ``platform.machine`` names it.
        cpu, flags: as LLVM names them, for example ``cortex-a76`` and ``+crc,-sve``.
    """
    assert "numba" not in sys.modules
    import llvmlite.binding as llvm

    llvm.initialize_all_targets()
    llvm.initialize_all_asmprinters()
    llvm.initialize_native_asmparser()
    features = llvm.FeatureMap({flag[1:]: flag[0] == "+" for flag in flags.split(",") if flag})
    llvm.get_host_cpu_name, llvm.get_host_cpu_features = lambda: cpu, lambda: features
    if machine != platform.machine():
        triple = f"{machine}-unknown-linux-gnu"
        llvm.get_process_triple = llvm.targets.get_default_triple = lambda: triple
        platform.machine = lambda: machine
