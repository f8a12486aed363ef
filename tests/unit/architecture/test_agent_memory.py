"""Each process on a device loads only the large libraries that it needs."""

import platform
import sys

import pytest

from apps.mptcp.agent.sensor import Sensor
from apps.mptcp.engine import KERNEL_SET
from nfvportal.datapath.plane.jit.builds import wait_until_ready
from tests.device.mptcp.agent.role_context import Context
from tests.unit.architecture.fresh_python import printed

LARGE = {"numpy", "numba", "llvmlite.binding", "hyperscan", "highspy"}
LINKER = set() if platform.machine() == "x86_64" else {"llvmlite.binding"}
ALL_ROLES = """
import pkgutil, nfvportal.agent.__main__
for implementation in nfvportal.agent.roles.ROLES.values():
    pkgutil.resolve_name(implementation)
"""
SENSOR = """
from apps.mptcp.agent import sensor_worker
sensor_worker.load_all()
sensor_worker.SampledDecoder(0, 16).decode(bytes(16))
"""
# Prints the resident kB of LLVM before and after the release, and whether it still works.
RELEASE = r"""
import re, llvmlite.binding as llvm
from nfvportal.datapath.linux.mapped_files import release_startup_memory
def resident_kb():
    return sum(map(int, re.findall(r"libllvmlite.*\n(?:.*\n)*?Rss: +(\d+)", open("/proc/self/smaps").read())))
triple, before_kb = llvm.get_process_triple(), resident_kb()
release_startup_memory()
print(before_kb, resident_kb(), llvm.get_process_triple() == triple)
"""
# Prints the resident pages before and after the release. The last block keeps free() from shrinking the heap.
TRIM = """
from nfvportal.datapath.linux.mapped_files import release_startup_memory
def resident():
    return open("/proc/self/statm").read().split()[1]
last, before = [b"x" * 10_000 for _ in range(4000)][-1], resident()
release_startup_memory()
print(before, resident())
"""


def large_libraries(code: str) -> set[str]:
    return LARGE.intersection(printed(f"{code}\nimport sys; print(*sys.modules)"))


@pytest.mark.slow
def test_the_agent_with_every_role_and_the_proxy_load_none() -> None:
    assert large_libraries(f"{ALL_ROLES}\nimport apps.wan.bonding.agent.proxy.process") == set()


def test_a_forwarder_needs_none_for_its_kernels() -> None:
    wait_until_ready("apps.chains.agent.fast.warming")
    assert large_libraries("from apps.chains.agent.forwarder import load_all; load_all()") == LINKER


def test_a_sensor_decodes_without_numba() -> None:
    wait_until_ready(KERNEL_SET)
    assert large_libraries(SENSOR) == {"numpy", *LINKER}


def test_a_sensor_names_a_missing_library_although_the_agent_does_not_import_it(monkeypatch) -> None:
    monkeypatch.setitem(sys.modules, "numpy", None)
    with pytest.raises(ModuleNotFoundError, match="No module named 'numpy'"):
        Sensor(Context())


def test_a_released_library_is_hardly_resident_and_still_works() -> None:
    before_kb, after_kb, works = printed(RELEASE)
    assert int(after_kb) < int(before_kb) / 2
    assert works == "True"


def test_freed_heap_is_returned_to_the_kernel() -> None:
    before, after = map(int, printed(TRIM))
    assert after < before / 2
