"""Which NumPy this CPU can run. From 2.4 on, its wheels need x86-64-v2, which QEMU's default CPU lacks."""

from pathlib import Path
from typing import Final

CPU_INFO: Final = Path("/proc/cpuinfo")
NUMPY_FOR_OLD_CPUS: Final = "numpy<2.4"
_X86_64_V2: Final = frozenset({"cx16", "lahf_lm", "pni", "popcnt", "sse4_1", "sse4_2", "ssse3"})


def lacks_x86_64_v2() -> bool:
    """Whether this is an x86 CPU below that level. Other architectures have no line ``flags`` with SSE2."""
    try:
        with CPU_INFO.open() as lines:
            flags = next((set(line.split()) for line in lines if line.startswith("flags")), set())
    except OSError:
        return False
    return "sse2" in flags and not flags >= _X86_64_V2
