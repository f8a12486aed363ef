"""Links an x86-64 object file into this process, so that running cached kernels does not need LLVM in memory.

It supports what LLVM's large code model emits for kernels: absolute 64-bit addresses of their own code, of constants
and of C library functions. Anything else raises ``UnsupportedObjectError``. Formats: elf(5).

Each object gets one mapping of three page-aligned segments: code, constants and variables. The mapping is writable
while it is filled; then the code becomes read-only and executable. No page is ever both writable and executable.
"""

import ctypes
import mmap
import os
import platform
import struct
import sys
from collections.abc import Iterator
from typing import Final, NamedTuple

# 64 bits, little-endian, version 1; a relocatable file for x86-64.
_IDENTITY, _RELOCATABLE, _X86_64 = b"\x7fELF\x02\x01\x01", 1, 62
# Identity, type, machine, offset of the section headers, their count.
_HEADER: Final = struct.Struct("<7s9xHH20xQ12xH2x")
_SECTION: Final = struct.Struct("<4xIQ8xQQIIQ8x")
_SYMBOL: Final = struct.Struct("<I2xHQQ")
# Offset, type, symbol, addend.
_RELOCATION: Final = struct.Struct("<QIIq")
_PROGBITS, _SYMTAB, _RELA, _REL, _UNWIND = 1, 2, 4, 9, 0x70000001
_WRITE, _ALLOC, _EXECUTE, _THREAD_LOCAL = 1, 2, 4, 0x400
_UNDEFINED, _COMMON = 0, 0xFFF2
_R_X86_64_64: Final = 1

_CODE: Final = mmap.PROT_READ | mmap.PROT_EXEC
_CONSTANTS: Final = mmap.PROT_READ
_VARIABLES: Final = mmap.PROT_READ | mmap.PROT_WRITE
_PROTECTIONS: Final = {_EXECUTE: _CODE, 0: _CONSTANTS, _WRITE: _VARIABLES}

_process: Final = ctypes.CDLL(None, use_errno=True)  # Python is linked with libc and libm
_mappings: list[mmap.mmap] = []  # own the machine code


class UnsupportedObjectError(Exception):
    """The object file needs a complete linker."""


class _Section(NamedTuple):
    kind: int
    flags: int
    offset: int
    size_bytes: int
    link: int  # of a symbol table: the section with its names
    target: int  # of relocations: the section that they change
    alignment: int


class _Symbol(NamedTuple):
    name: bytes
    section: int
    value: int  # its offset in the section; of a common symbol, its alignment
    size_bytes: int


class _Layout:
    """The place of each section and common symbol, by its number, as an offset into the mapping."""

    def __init__(self, sections: list[_Section], symbols: list[_Symbol]) -> None:
        self.size_bytes = 0
        self.sections: dict[int, int] = {}
        self.commons: dict[int, int] = {}
        self.segments: list[tuple[int, int, int]] = []  # offset, size, protection
        # Kernels return an error code and never unwind.
        loaded = {
            number: one for number, one in enumerate(sections) if one.flags & _ALLOC and one.kind != _UNWIND
        }
        for protection in (_CODE, _CONSTANTS, _VARIABLES):
            start = self.size_bytes
            for number, section in loaded.items():
                if _protection_of(section) == protection:
                    self.sections[number] = self._reserve(section.size_bytes, section.alignment)
            for number, symbol in enumerate(symbols):
                if symbol.section == _COMMON and protection == _VARIABLES:
                    self.commons[number] = self._reserve(symbol.size_bytes, symbol.value)
            self.segments.append((start, self._reserve(0, mmap.PAGESIZE) - start, protection))

    def _reserve(self, size_bytes: int, alignment: int) -> int:
        if alignment > mmap.PAGESIZE:
            raise UnsupportedObjectError(f"an alignment of {alignment} bytes")
        offset = self.size_bytes + -self.size_bytes % max(alignment, 1)
        self.size_bytes = offset + size_bytes
        return offset


def link(code: bytes, function: bytes) -> int:
    """Load an object file for the lifetime of the process, and return the address of a function in it.

    Raises:
        UnsupportedObjectError: it is for another machine, is truncated, or uses a feature that this linker lacks.
        OSError: the system does not allow executable memory.
    """
    sections = _read_sections(code)
    symbols = _read_symbols(code, sections)
    layout = _Layout(sections, symbols)
    entry = next((one for one in symbols if one.name == function and one.section in layout.sections), None)
    if entry is None:
        raise UnsupportedObjectError(f"no function {function.decode()}")
    memory = mmap.mmap(-1, layout.size_bytes, mmap.MAP_PRIVATE, _VARIABLES)
    base = ctypes.addressof(ctypes.c_char.from_buffer(memory))
    for number, offset in layout.sections.items():
        memory[offset : offset + sections[number].size_bytes] = _content(code, sections[number])
    for offset, number, addend in _relocations(code, sections, layout):
        struct.pack_into("<Q", memory, offset, _address_of(number, symbols[number], layout, base) + addend)
    for offset, size_bytes, protection in layout.segments:
        if _process.mprotect(ctypes.c_void_p(base + offset), ctypes.c_size_t(size_bytes), protection):
            error = ctypes.get_errno()
            raise OSError(error, f"cannot make a kernel executable: {os.strerror(error)}")
    _mappings.append(memory)
    return base + layout.sections[entry.section] + entry.value


def _read_sections(code: bytes) -> list[_Section]:
    identity, kind, machine, offset, count = _HEADER.unpack(_slice(code, 0, _HEADER.size))
    is_native = platform.machine() == "x86_64" and sys.maxsize > 1 << 32
    if not is_native or (identity, kind, machine) != (_IDENTITY, _RELOCATABLE, _X86_64):
        raise UnsupportedObjectError("a machine or format other than x86-64 ELF")
    return list(map(_Section._make, _SECTION.iter_unpack(_slice(code, offset, count * _SECTION.size))))


def _read_symbols(code: bytes, sections: list[_Section]) -> list[_Symbol]:
    table = next((section for section in sections if section.kind == _SYMTAB), None)
    if table is None:
        raise UnsupportedObjectError("no symbol table")
    names = _content(code, sections[table.link])
    return [
        _Symbol(names[start : names.index(0, start)], *fields)
        for start, *fields in _SYMBOL.iter_unpack(_content(code, table))
    ]


def _relocations(code: bytes, sections: list[_Section], layout: _Layout) -> Iterator[tuple[int, int, int]]:
    """Yield each place in the mapping that takes an address, with the number of the symbol and the addend."""
    for section in sections:
        if section.kind == _REL:
            raise UnsupportedObjectError("relocations without addends")
        if section.kind == _RELA and section.target in layout.sections:
            for offset, kind, symbol, addend in _RELOCATION.iter_unpack(_content(code, section)):
                if kind != _R_X86_64_64:
                    raise UnsupportedObjectError(f"a relocation of type {kind}")
                yield layout.sections[section.target] + offset, symbol, addend


def _address_of(number: int, symbol: _Symbol, layout: _Layout, base: int) -> int:
    if symbol.section in layout.sections:
        return base + layout.sections[symbol.section] + symbol.value
    if symbol.section == _COMMON:
        return base + layout.commons[number]
    name = symbol.name.decode()
    if symbol.section == _UNDEFINED and hasattr(_process, name):
        return ctypes.c_void_p.from_buffer(_process[name]).value or 0
    raise UnsupportedObjectError(f"the unresolved symbol {name}")


def _protection_of(section: _Section) -> int:
    access = section.flags & (_WRITE | _EXECUTE | _THREAD_LOCAL)
    if section.kind != _PROGBITS or access not in _PROTECTIONS:
        raise UnsupportedObjectError(f"a section of type {section.kind} with the flags {section.flags:#x}")
    return _PROTECTIONS[access]


def _content(code: bytes, section: _Section) -> bytes:
    return _slice(code, section.offset, section.size_bytes)


def _slice(code: bytes, offset: int, size_bytes: int) -> bytes:
    if offset + size_bytes > len(code):
        raise UnsupportedObjectError("a truncated file")
    return code[offset : offset + size_bytes]
