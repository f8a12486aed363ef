"""Our linker runs cached kernels as LLVM does, keeps code read-only, and leaves what it does not support to LLVM."""

import ctypes
import math
import os
import platform
import struct
from pathlib import Path

import llvmlite.binding as llvm
import pytest

from nfvportal.datapath.plane.jit import linker
from nfvportal.datapath.plane.jit.host_cpu import host_cpu
from nfvportal.datapath.plane.jit.machine_code import load_function
from tests.unit.architecture.fresh_python import printed

pytestmark = pytest.mark.skipif(platform.machine() != "x86_64", reason="LLVM links on other machines")

# In numba's calling convention. It uses a constant, a pointer to one, a variable, another function, libc and libm.
KERNEL = """
@table = internal constant [3 x i64] [i64 10, i64 20, i64 30], align 64
@second = constant ptr getelementptr (i64, ptr @table, i64 1)
@total = {variable}
declare i32 @getpid()
declare double @log(double)

define i64 @logarithm(i64 %value) noinline {{
  %real = sitofp i64 %value to double
  %log = call double @log(double %real)
  %whole = fptosi double %log to i64
  ret i64 %whole
}}

define i32 @kernel(ptr %result, ptr %exception, i64 %index) {{
  %start = load volatile ptr, ptr @second
  %place = getelementptr i64, ptr %start, i64 %index
  %item = load i64, ptr %place
  %before = load i64, ptr @total
  %after = add i64 %before, %item
  store i64 %after, ptr @total
  %log = call i64 @logarithm(i64 %after)
  %pid = call i32 @getpid()
  %wide = sext i32 %pid to i64
  %partial = add i64 %after, %log
  %sum = add i64 %partial, %wide
  store i64 %sum, ptr %result
  store volatile ptr @table, ptr %exception
  ret i32 0
}}
"""
COMMON, INITIALISED, ZEROED = "common global i64 0", "global i64 5", "global i64 0"


def object_file(variable: str = COMMON, *, is_relative: bool = False) -> bytes:
    llvm.initialize_native_target()
    llvm.initialize_native_asmprinter()
    options = (
        {"codemodel": "small", "reloc": "pic"} if is_relative else {"codemodel": "large", "reloc": "static"}
    )
    machine = llvm.Target.from_default_triple().create_target_machine(jit=True, **options)
    return machine.emit_object(llvm.parse_assembly(KERNEL.format(variable=variable)))


def check_kernel(folder: Path, code: bytes, start: int = 0) -> None:
    (path := folder / "kernel.code").write_bytes(b"kernel\n" + code)
    function = load_function(path, [int])
    totals = [start + total for total in (10, 30, 60)]
    assert [function(index) for index in (-1, 0, 1)] == [
        total + int(math.log(total)) + os.getpid() for total in totals
    ]


def access_at(address: int) -> str:
    for line in Path("/proc/self/maps").read_text().splitlines():
        start, end = (int(one, 16) for one in line.split()[0].split("-"))
        if start <= address < end:
            return line.split()[1]
    raise AssertionError("not mapped")


@pytest.mark.parametrize(("variable", "start"), [(COMMON, 0), (INITIALISED, 5)])
def test_a_kernel_reaches_its_data_and_the_c_library(tmp_path, variable, start):
    assert linker.link(object_file(variable), b"kernel")
    check_kernel(tmp_path, object_file(variable), start)


def test_code_and_constants_are_read_only_and_data_is_not_executable():
    address = linker.link(object_file(), b"kernel")
    result, table = ctypes.c_int64(), ctypes.c_int64()
    ctypes.CFUNCTYPE(ctypes.c_int32)(address)(ctypes.byref(result), ctypes.byref(table), ctypes.c_int64(0))
    last_byte = ctypes.addressof(
        ctypes.c_char.from_buffer(linker._mappings[-1], len(linker._mappings[-1]) - 1)
    )
    assert [access_at(one) for one in (address, table.value, last_byte)] == ["r-xp", "r--p", "rw-p"]
    assert table.value % 64 == 0


# A seccomp filter fails each mmap (9), mprotect (10) and pkey_mprotect (329) that asks for write and execute together.
NEVER_BOTH = """
import ctypes, mmap, struct, sys
from nfvportal.datapath.linux.syscalls import libc_call
from nfvportal.datapath.plane.jit.linker import link

steps = [
    (0x20, 0, 0, 0), (0x15, 2, 0, 9), (0x15, 1, 0, 10), (0x15, 0, 4, 329),
    (0x20, 0, 0, 32), (0x54, 0, 0, 6), (0x15, 0, 1, 6), (0x06, 0, 0, 0x50001), (0x06, 0, 0, 0x7FFF0000),
]
program = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
libc_call("prctl", 38, 1, 0, 0, 0)
libc_call("prctl", 22, 2, struct.pack("HP", len(steps), ctypes.addressof(program)))
try:
    mmap.mmap(-1, 1, prot=7)
except PermissionError:
    print("enforced", link({code!r}, b"kernel") > 0)
"""


def test_memory_is_never_writable_and_executable_at_once():
    assert printed(NEVER_BOTH.format(code=object_file())) == ["enforced", "True"]


@pytest.mark.parametrize(
    ("options", "cause"),
    [({"is_relative": True}, "a relocation of type"), ({"variable": ZEROED}, "a section of type 8")],
)
def test_llvm_links_other_relocations_and_sections(tmp_path, options, cause):
    with pytest.raises(linker.UnsupportedObjectError, match=cause):
        linker.link(object_file(**options), b"kernel")
    check_kernel(tmp_path, object_file(**options))


def test_llvm_links_on_other_machines(tmp_path, monkeypatch):
    code, linked_count = object_file(), len(linker._mappings)
    monkeypatch.setattr(platform, "machine", lambda: "aarch64")
    check_kernel(tmp_path, code)
    assert len(linker._mappings) == linked_count


@pytest.mark.parametrize(
    ("change", "cause"),
    [
        (lambda code: code[:18] + struct.pack("<H", 183) + code[20:], "other than x86-64"),
        (lambda code: code.replace(b"getpid", b"no_pid"), "the unresolved symbol no_pid"),
        (lambda code: code.replace(b"kernel", b"kennel"), "no function kernel"),
        (lambda code: code[:-1], "a truncated file"),
        (lambda code: b"", "a truncated file"),
    ],
)
def test_an_unsupported_file_is_rejected_with_the_cause(change, cause):
    with pytest.raises(linker.UnsupportedObjectError, match=cause):
        linker.link(change(object_file()), b"kernel")


def test_a_child_process_reports_the_same_cpu_as_llvm_in_this_one():
    show = "from nfvportal.datapath.plane.jit.host_cpu import *; print(*host_cpu(), 'llvmlite.binding' in sys.modules)"
    assert printed(show) == [*host_cpu(), "False"]
    assert printed(f"import sys; sys.executable = '/nonexistent'; {show}") == [*host_cpu(), "True"]
