"""Captures in files, without a portal: which subflows form which connection. Pure but for the files it reads.

Several files are several observation points of one network: they are read side by side by their packets' times, packets
that more than one of them holds count once, and their clocks need not agree.
"""

import heapq
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Final

from apps.mptcp.engine.answers.values import Connection, Evidence, FlowKey, Subflow
from apps.mptcp.engine.connections.association import CaptureAssociation
from apps.mptcp.engine.packets.capture import CaptureDecoder, read_capture
from apps.mptcp.engine.packets.records import PacketRecords
from apps.mptcp.engine.packets.report import DecodeReport
from apps.mptcp.formats.capture_options import CaptureOptions, Filter
from apps.mptcp.formats.coverage import coverage_ratio, duplicate_ratio
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.captures import open_capture

FILES_MAX: Final = 64
EXPANDED_MAX_BYTES: Final = 2**40
_LINK_COUNTS: Final = ("link_types", "unsupported_link_types")


@dataclass(frozen=True, slots=True)
class FileReport:
    """What was found in one file; ``error``: why it could not be opened, or read to its end."""

    path: str
    observer: int
    decoded: DecodeReport
    error: str = ""

    @property
    def trouble(self) -> str:
        """What is wrong with the file, in words; empty: nothing."""
        return self.error or self.decoded.trouble

    @property
    def is_usable(self) -> bool:
        """Whether anything could be read."""
        return self.decoded.packet_count > sum(self.decoded.unsupported_link_types.values())

    @property
    def is_whole(self) -> bool:
        """Whether all was read that the file holds; so it is where it holds no packet."""
        decoded = self.decoded
        is_damaged = decoded.is_cut or decoded.is_broken or decoded.skipped
        return not (self.error or is_damaged) and bool(decoded.input_format)


@dataclass(frozen=True, slots=True)
class FileAnswer:
    """Connections of some files, and what it took."""

    files: tuple[FileReport, ...]
    options: CaptureOptions
    connections: tuple[Connection, ...]
    alarms: tuple[dict[str, Any], ...]
    record_count: int
    seconds: float

    def as_json(self) -> dict[str, Any]:
        """Return plain data, in the order of the connections' first packets."""
        packets = sum(file.decoded.packet_count for file in self.files)
        connections = [connection_json(connection) for connection in self.connections]
        counts = [len(connection["subflows"]) for connection in connections]
        return {
            "options": asdict(self.options),
            "files": [_file_json(file) for file in self.files],
            "statistics": {
                "seconds": round(self.seconds, 6),
                "packet_count": packets,
                "packets_per_s": round(packets / self.seconds) if self.seconds > 0 else None,
                "record_count": self.record_count,
                "connection_count": len(self.connections),
                "multipath_count": sum(count > 1 for count in counts),
                "subflow_count": sum(counts),
            },
            "connections": connections,
            "alarms": list(self.alarms),
        }


def associate_files(paths: Sequence[Path], options: CaptureOptions) -> FileAnswer:
    """Return the connections of capture files of any size, in bounded memory; ``-`` is the standard input.

    A file that cannot be read is no hindrance to the others: its report says so.

    Raises:
        InvalidInputError: ``file``: none or too many are given.
    """
    if not 1 <= len(paths) <= FILES_MAX:
        raise InvalidInputError("file", f"must be 1 to {FILES_MAX} files")
    started_s = time.perf_counter()
    association, record_count = CaptureAssociation(), 0
    with ExitStack() as stack:
        sources = [_Source(number, path, options.reader(number), stack) for number, path in enumerate(paths)]
        for records in _by_time(sources):
            record_count += len(records)
            association.take(records)
        found = association.finish().connections()
        connections = sorted(found, key=lambda connection: (connection.first_s, connection.id))
    return FileAnswer(
        files=tuple(source.report() for source in sources),
        options=options,
        connections=tuple(connections),
        alarms=tuple(association.alarms),
        record_count=record_count,
        seconds=time.perf_counter() - started_s,
    )


class _Source:
    """One file being read."""

    def __init__(self, number: int, path: Path, left_of: Filter, files: ExitStack) -> None:
        self.number = number
        self._path, self._left_of, self._files = path, left_of, files
        self._decoder = CaptureDecoder(number)
        self._error = ""

    def pieces(self) -> Iterator[PacketRecords]:
        """Yield what the filters leave, piece by piece, none of them empty."""
        try:
            is_input = str(self._path) == "-"
            file = (
                sys.stdin.buffer
                if is_input
                else self._files.enter_context(self._path.open("rb", buffering=0))
            )
            for records in read_capture(open_capture(file, EXPANDED_MAX_BYTES), decoder=self._decoder):
                if len(left := self._left_of(records)):
                    yield left
        except OSError as error:
            self._error = f"cannot be read: {error.strerror}"
        except InvalidInputError as error:
            self._error = error.limit

    def report(self) -> FileReport:
        """Return what was found."""
        return FileReport(str(self._path), self.number, self._decoder.report, self._error)


def _by_time(sources: Sequence[_Source]) -> Iterator[PacketRecords]:
    """Yield the pieces of all files, always of the one that is furthest behind."""
    waiting: list[tuple[int, int, PacketRecords, Iterator[PacketRecords]]] = []

    def push(number: int, pieces: Iterator[PacketRecords]) -> None:
        piece = next(pieces, None)
        if piece is not None:
            heapq.heappush(waiting, (int(piece.at_us[0]), number, piece, pieces))

    for source in sources:
        push(source.number, source.pieces())
    while waiting:
        _, number, piece, pieces = heapq.heappop(waiting)
        yield piece
        push(number, pieces)


def connection_json(connection: Connection) -> dict[str, Any]:
    """Return one connection as plain data."""
    flows = {subflow.id: subflow.flow for subflow in connection.subflows}
    return {
        "id": connection.id,
        "confidence": connection.confidence,
        "is_blockable": connection.is_blockable,
        "is_ended": connection.is_ended,
        "first_s": connection.first_s,
        "last_s": connection.last_s,
        "coverage_ratio": [coverage_ratio(ratio) for ratio in connection.coverage],
        "duplicate_ratio": [duplicate_ratio(ratio) for ratio in connection.coverage],
        "tokens": [f"{token:08x}" for token in connection.tokens],
        "fallback": connection.fallback
        and {"at_s": connection.fallback.at_s, "message": connection.fallback.words},
        "subflows": [
            _subflow_json(subflow, [one.flow for one in connection.subflows if one.same_as == subflow.id])
            for subflow in connection.subflows
            if subflow.same_as is None
        ],
        "evidence": [_evidence_json(evidence, flows) for evidence in connection.evidence],
    }


def _subflow_json(subflow: Subflow, translated: Sequence[FlowKey]) -> dict[str, Any]:
    """Return a subflow; ``translated`` are its 4-tuples on other sides of an address translation."""
    flow = subflow.flow
    client = {None: None, True: "a", False: "b"}[subflow.is_a_client]
    return {
        "id": subflow.id,
        "a": flow.a,
        "a_port": flow.a_port,
        "b": flow.b,
        "b_port": flow.b_port,
        "client": client,
        "epoch": subflow.epoch,
        "state": str(subflow.state),
        "packet_count": subflow.packet_count,
        "seen_by": list(subflow.seen_by),
        "first_s": subflow.first_s,
        "last_s": subflow.last_s,
        "translated": [one._asdict() for one in translated],
    }


def _evidence_json(evidence: Evidence, flows: dict[int, FlowKey]) -> dict[str, Any]:
    return {
        "kind": str(evidence.kind),
        "subflow": evidence.subflow,
        "other": evidence.other if evidence.other in flows else None,
        "false_probability": evidence.false_probability,
        "message": evidence.words,
    }


def _file_json(file: FileReport) -> dict[str, Any]:
    decoded = asdict(file.decoded)
    decoded |= {name: {str(k): v for k, v in decoded[name].items()} for name in _LINK_COUNTS}
    said = {"error": file.trouble, "warnings": list(file.decoded.unread)}
    return {"path": file.path, "observer": file.observer, **said, **decoded}


def answer_lines(answer: FileAnswer) -> Iterator[str]:
    """Yield the answer for people."""
    data = answer.as_json()
    for file in data["files"]:
        yield (
            f"{file['path']}: {_counted(file['packet_count'], 'packet')}, {file['tcp_count']} TCP, "
            f"{file['mptcp_count']} MPTCP, {sum(file['malformed'].values())} malformed, "
            f"{file['truncated_count']} truncated" + "".join(f"; {words}" for words in file["warnings"])
        )
    for connection in data["connections"]:
        yield ""
        yield (
            f"connection {connection['id']}: {_counted(len(connection['subflows']), 'subflow')}, confidence "
            f"{connection['confidence']:.6f}{', ended' if connection['is_ended'] else ''}"
        )
        if fallback := connection["fallback"]:
            yield f"  fell back to plain TCP at {fallback['at_s']:.6f} s: {fallback['message']}"
        for flow in connection["subflows"]:
            first, last = ("b", "a") if flow["client"] == "b" else ("a", "b")
            arrow = "->" if flow["client"] else "<->"  # who opened it was not seen
            yield (
                f"  {_endpoint(flow, first)} {arrow} {_endpoint(flow, last)}  "
                f"{_counted(flow['packet_count'], 'packet')}, {flow['state']}"
            )
            for other in flow["translated"]:
                yield f"    Also seen across NAT as {_endpoint(other, first)} {arrow} {_endpoint(other, last)}."
            yield from (
                f"    {evidence['message']}"
                for evidence in connection["evidence"]
                if evidence["subflow"] == flow["id"]
            )
    for alarm in data["alarms"]:
        yield f"alarm: {alarm['message']}"
    numbers = data["statistics"]
    yield ""
    yield (
        f"{_counted(numbers['connection_count'], 'connection')} ({numbers['multipath_count']} with multiple subflows), "
        f"{_counted(numbers['subflow_count'], 'subflow')}, {_counted(numbers['packet_count'], 'packet')}; "
        f"analysed in {numbers['seconds']:.3f} s"
    )


def _counted(count: int, noun: str) -> str:
    return f"{count} {noun}{'' if count == 1 else 's'}"


def _endpoint(flow: dict[str, Any], side: str) -> str:
    address = flow[side]
    return f"[{address}]:{flow[f'{side}_port']}" if ":" in address else f"{address}:{flow[f'{side}_port']}"
