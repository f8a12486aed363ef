"""Opens packet captures: decompresses them, and names other formats together with the way to convert them."""

import re
import struct
from typing import BinaryIO, Final, cast

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.compression import DamagedStreamError, open_expanded

EXPANDED_MAX_BYTES: Final = 64 * 2**30

_EDITCAP: Final = "convert it with Wireshark's editcap -F pcap FILE out.pcap"
_SAVE_PACKETS: Final = "use the original capture, or record one with tcpdump -w out.pcap"
_PCAP_OR_PCAPNG: Final = re.compile(
    rb"\x0a\x0d\x0d\x0a|\xa1\xb2(?:\xc3\xd4|\x3c\x4d|\xcd\x34)|(?:\xd4\xc3|\x4d\x3c|\x34\xcd)\xb2\xa1"
)
_BINARY_FORMATS: Final = (
    (rb"snoop\x00\x00\x00", f"a Solaris snoop capture; {_EDITCAP}"),
    (rb"GMBU|RTSS", f"a Microsoft Network Monitor (NetMon) capture; {_EDITCAP}"),
    (rb"XCP\x00|TRSNIFF data", f"a Sniffer or NetXRay capture; {_EDITCAP}"),
    (rb"\x7fver", f"an OmniPeek capture; {_EDITCAP}"),
    (rb"ObserverPktBuffer", f"a Viavi Observer capture; {_EDITCAP}"),
    (rb"iptrace [12]\.0", f"an AIX iptrace capture; {_EDITCAP}"),
    (rb"TR\x00d\x00", f"an HP-UX nettl trace; {_EDITCAP}"),
    (rb"\xaa\xaa\xaa\xaa", f"an InfoVista 5View capture; {_EDITCAP}"),
    (rb"\x05VNF", f"a Visual Networks capture; {_EDITCAP}"),
    (rb"btsnoop\x00", "a Bluetooth btsnoop log, which has no IP traffic"),
    (
        rb"\x0c\xa5[\x01\x02]\x00",
        f"an nfdump file, which has flow records instead of packets; {_SAVE_PACKETS}",
    ),
    # ETL has no signature: a buffer header of 72 bytes is followed by a system trace header.
    (
        rb"\x00..\x00.{68}[\x01\x02]\x00[\x01\x02]\xc0",
        "a Windows event trace (ETL); convert it with etl2pcapng (for netsh trace) or pktmon etl2pcap",
    ),
    (rb"PK\x03\x04|PK\x05\x06", "a ZIP archive; extract the capture with unzip"),
    (rb"7z\xbc\xaf\x27\x1c", "a 7-Zip archive; extract the capture with 7z x"),
    (rb"Rar!\x1a\x07", "a RAR archive; extract the capture with unrar x"),
    (rb"MSCF\x00", "a Windows cabinet archive; extract the capture with cabextract"),
    (rb".{257}ustar", "a tar archive; extract the capture with tar -xf"),
    (rb"\x1f\x9d", "compressed with compress (.Z); decompress it with uncompress"),
    (rb"\x02\x21\x4c\x18", "compressed in the legacy lz4 format; decompress it with lz4 -d"),
    (rb"LZIP", "compressed with lzip; decompress it with lzip -d"),
    (rb"\x89LZO", "compressed with lzop; decompress it with lzop -d"),
    (rb"\x5d\x00\x00..\xff{8}", "compressed with lzma; decompress it with unlzma"),
    (
        rb"\x0a\x0d\x0a|\x0d\x0a\x0d\x0d",
        "a pcapng file damaged by a text-mode transfer; copy it in binary mode",
    ),
    (
        rb"\xff\xfe",
        "UTF-16 text, as PowerShell's > writes it; save the capture with -w FILE instead",
    ),
)
_TEXT_FORMATS: Final = (
    (
        rb"^\s*0x0000:\s+[0-9a-f]{4} ",
        "a text dump of tcpdump or a firewall; save packets in pcap format instead, as with tcpdump -w out.pcap",
    ),
    (
        rb"^0{4,8}:?\s+(?:[0-9a-fA-F]{2} ){8}",
        "a hex dump; convert it with Wireshark's text2pcap FILE out.pcap",
    ),
    (rb"^\+-{9}\+-{15}\+-{10}\+", f"a K12 text capture; {_EDITCAP}"),
    (rb"^[-0-9:. ]{8,}\s(?:\S+\s+\S+\s+)?(?:IP6?|ARP,) ", f"the text output of tcpdump; {_SAVE_PACKETS}"),
    (
        rb'^"?No\."?[, ]+"?Time|^Frame 1: |<pdml|<psml|"_index": ?"packets-|^ *1 +0\.0{6}',
        f"a text export of Wireshark or tshark; {_SAVE_PACKETS}",
    ),
    (rb'\A\s*\{\s*"log"\s*:', f"an HTTP archive (HAR), which has no packets; {_SAVE_PACKETS}"),
    (rb"\A\s*<(?i:!doctype html|html)", "a web page; download the capture again"),
    (rb"\Aversion https://git-lfs", "a Git LFS pointer; fetch the capture with git lfs pull"),
)
_ERF_HEADER_BYTES: Final = 16
_ERF_TYPE_MAX: Final = 48


def open_capture(file: BinaryIO, max_bytes: int = EXPANDED_MAX_BYTES) -> BinaryIO:
    """Return an unbuffered stream of a capture's decompressed content. The file need not be seekable.

    Content of no known format is returned too; the caller's decoder reports it. Reading raises what
    ``compression.open_expanded`` raises.

    Raises:
        InvalidInputError: ``file``: it has a known format other than pcap and pcapng, or cannot be decompressed.
    """
    try:
        stream = open_expanded(file, max_bytes)
    except DamagedStreamError as error:
        raise InvalidInputError("file", str(error)) from error
    if description := _other_format(stream.head):
        raise InvalidInputError("file", f"is {description}")
    return cast(BinaryIO, stream)


def _other_format(head: bytes) -> str:
    if _PCAP_OR_PCAPNG.match(head):
        return ""
    for signature, description in _BINARY_FORMATS:
        if re.match(signature, head, re.DOTALL):
            return description
    for signature, description in _TEXT_FORMATS:
        if re.search(signature, head, re.MULTILINE):
            return description
    return f"an Endace ERF capture; {_EDITCAP}" if _is_erf(head) else ""


def _is_erf(head: bytes) -> bool:
    """ERF has no file header, so check that the records are plausible and less than a day apart."""
    seconds, position = [], 0
    while position + _ERF_HEADER_BYTES <= len(head):
        (second,) = struct.unpack_from("<I", head, position + 4)
        kind, _, length = struct.unpack_from(">BBH", head, position + 8)
        if not 1 <= kind & 0x7F <= _ERF_TYPE_MAX or length < _ERF_HEADER_BYTES:
            return False
        seconds.append(second)
        position += length
    is_conclusive = len(seconds) > 1 or position == len(head) > 0
    return is_conclusive and max(seconds) - min(seconds) < 86_400
