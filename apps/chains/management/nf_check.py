"""The child process of ``nfvportal nf check``, which imports and runs the NF."""

import io
from dataclasses import asdict
from itertools import islice
from pathlib import Path
from typing import Any, Final

from apps.chains.agent.hosts.packages.probe import allow_time, serve_probe
from apps.chains.engine.packages.conformance import ConformanceCheck, packets_for
from apps.chains.engine.packages.loading import HANG_S, START_WITHIN_S, load_class
from apps.chains.engine.packets.capture_file import ethernet_frame
from apps.chains.engine.packets.capture_records import read_records
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.captures import open_capture
from nfvportal.common.inputs.compression import DamagedStreamError
from nfvportal.sdk.nf_parameters import checked_params, example_params

CAPTURE_BYTES_MAX: Final = 1 << 32


def _check(request: dict[str, Any]) -> dict[str, Any]:
    nf_class = load_class(request["name"])
    allow_time(0)
    params = checked_params(nf_class.parameters, example_params(nf_class.parameters) | request["params"])
    if request["pcap"]:
        packets = _captured(Path(request["pcap"]), request["packets"])
    else:
        packets = packets_for(params, request["packets"], request["seed"])
    check = ConformanceCheck(
        nf_class,
        params,
        request["views"],
        packets,
        lambda is_setup: allow_time(START_WITHIN_S if is_setup else HANG_S),
    )
    return asdict(check.run())


def _captured(path: Path, count: int) -> list[tuple[int, bytes]]:
    try:
        with path.open("rb") as file:
            stream: Any = open_capture(file, CAPTURE_BYTES_MAX)
            records = islice(read_records(io.BufferedReader(stream)), count)
            packets = [(record.at_us, ethernet_frame(record)) for record in records]
    except (OSError, DamagedStreamError) as error:
        raise InvalidInputError("--pcap", f"cannot be read: {error}") from error
    if not packets:
        raise InvalidInputError("--pcap", "must contain at least one packet")
    return packets


if __name__ == "__main__":
    serve_probe(_check)
