"""Runs the tools of one gateway. Those that move many packets get a process, so that probes never wait for them."""

import asyncio
import base64
import contextlib
import json
import secrets
import socket
import subprocess
import sys
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import asdict
from ipaddress import ip_address
from pathlib import Path
from typing import Any, Final

from apps.wan.diagnostics.agent.tools.lookups import Exit, dns_lookup, traceroute
from apps.wan.diagnostics.agent.tools.speed import CONNECT_WITHIN_S, link_socket
from apps.wan.formats.pair_spec import GatewayLink, PairSpec
from apps.wan.formats.tools import CAPTURE_PART_BYTES, SPEED_TEST_S, Capture, Lookup, SpeedTest
from apps.wan.shared.agent.marks import provider_mark
from apps.wan.shared.agent.part import GatewayState
from apps.wan.shared.agent.resolvers import ProviderResolvers
from apps.wan.shared.agent.sources import lan_source
from apps.wan.shared.engine.addresses import version_of
from nfvportal.agent.capture_permission import allows_captures
from nfvportal.agent.portal_names import system_name_servers
from nfvportal.agent.recent_log import recent_lines
from nfvportal.common.checks import whole_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.records import read_record
from nfvportal.datapath.linux.commands import at_normal_priority
from nfvportal.datapath.linux.uplinks import INTERNET, Uplink, find_uplink
from nfvportal.datapath.plane.sources import child_environment

# A headquarters serves this many speed tests at a time.
MAX_SERVED, MAX_NAME_SERVERS = 2, 4
CAPTURE_KEPT_S, START_WITHIN_S = 600, 20
SPEED_WITHIN_S: Final = 2 * (SPEED_TEST_S + CONNECT_WITHIN_S)
Result = Mapping[str, object]


class Tools:
    """For the event loop's thread. Methods raise ``InvalidInputError`` or ``OSError`` with the cause."""

    def __init__(
        self, state: GatewayState, state_dir: Path, resolve: Callable[[Mapping[str, Any]], Result]
    ) -> None:
        self._state, self._state_dir = state, state_dir
        self._busy: set[str] = set()
        self._serving: set[asyncio.Task[None]] = set()
        self._captures: dict[str, bytes] = {}
        self._tools: dict[str, Callable[[Mapping[str, Any]], Awaitable[Result]]] = {
            "traceroute": lambda given: asyncio.to_thread(self._traceroute, read_record(Lookup, "", given)),
            "dns": lambda given: asyncio.to_thread(self._dns, read_record(Lookup, "", given)),
            "resolve": lambda given: asyncio.to_thread(resolve, given),
            "speed_server": self._serve_speed,
            "speed": self._speed,
            "log": lambda _: asyncio.to_thread(lambda: {"lines": recent_lines()}),
            "capture": self._capture,
            "capture_part": self._capture_part,
        }

    async def run(self, tool: str, arguments: Mapping[str, Any]) -> Result:
        """Run a tool, unless it is running."""
        if tool not in self._tools:
            raise InvalidInputError("tool", f"must be one of {', '.join(self._tools)}")
        if tool in self._busy:
            raise InvalidInputError("", "this tool is already running there")
        self._busy.add(tool)
        try:
            return await self._tools[tool](arguments)
        finally:
            self._busy.discard(tool)

    def _traceroute(self, asked: Lookup) -> Result:
        try:
            address = str(ip_address(asked.target))
        except ValueError:
            address = self._resolve(asked)
        if asked.uplink:
            return traceroute(address, self._uplink(asked.uplink, version_of(address))[1])
        own = [each for network in self._state.settings.lan.networks for each in network.prefixes]
        sources = (
            lan_source(
                pair, address, [*own, *(pair.branch_prefixes if pair.side == "a" else pair.remote_prefixes)]
            )
            for pair in self._state.running
        )
        return traceroute(address, Exit(source=next(filter(None, sources), "")))

    def _resolve(self, asked: Lookup) -> str:
        answers: Any = self._dns(asked)["servers"]
        if found := next((address for each in answers for address in each["addresses"]), ""):
            return str(found)
        raise InvalidInputError("", f"{asked.target} cannot be resolved. Try the DNS lookup")

    def _dns(self, asked: Lookup) -> Result:
        if asked.uplink:
            uplink, by = self._uplink(asked.uplink, 4)
            servers = list(
                ProviderResolvers().find(uplink, self._state.uplinks.networks.get(asked.uplink, ()))
            )
        else:
            lan = self._state.settings.lan
            own = [each.address.partition("/")[0] for each in lan.networks[:1] if lan.has_resolver]
            servers, by = list(dict.fromkeys([*own, *system_name_servers()])), Exit()
        if not servers:
            raise InvalidInputError("", "it knows no name server")
        return dns_lookup(asked.target, servers[:MAX_NAME_SERVERS], by)

    def _uplink(self, name: str, version: int) -> tuple[Uplink, Exit]:
        marks = {each.name: provider_mark(each) for each in self._state.own_uplinks}
        tunnels = (link.tunnel for pair in self._state.running for link in pair.links)
        routers = {each.underlay: each.router for each in tunnels if each}
        routers |= {each.name: each.router for each in self._state.own_uplinks}
        if name not in routers:
            raise InvalidInputError("uplink", f"{name} is no Internet uplink of this gateway")
        if (uplink := find_uplink(name, INTERNET[version], routers[name])) is None:
            raise InvalidInputError("", f"{name} is down, or has no IPv{version} address or router")
        return uplink, Exit(name, marks.get(name, 0) if version == 4 else 0, uplink.source)

    def _link(self, name: str) -> tuple[PairSpec, GatewayLink]:
        for pair in self._state.running:
            for link in pair.links:
                if link.name == name:
                    return pair, link
        raise InvalidInputError("link", f"{name} does not run on this gateway")

    async def _serve_speed(self, arguments: Mapping[str, Any]) -> Result:
        _, link = self._link(read_record(SpeedTest, "", arguments).link)
        if len(self._serving) >= MAX_SERVED:
            raise InvalidInputError("", "it is serving other speed tests")
        listener = link_socket(link.interface, link.local)
        listener.listen()

        async def serve() -> None:
            with listener, contextlib.suppress(OSError):  # the branch reports what went wrong
                await _in_process("speed", {"peer": link.peer}, SPEED_WITHIN_S, listener)

        self._serving.add(task := asyncio.create_task(serve()))
        task.add_done_callback(self._serving.discard)
        return {"port": listener.getsockname()[1]}

    async def _speed(self, arguments: Mapping[str, Any]) -> Result:
        asked = read_record(SpeedTest, "", arguments)
        pair, link = self._link(asked.link)
        ends = {"interface": link.interface, "local": link.local, "peer": link.peer, "port": asked.port}
        counted = link.tunnel.underlay if link.tunnel else link.interface
        given = {**ends, "counted": counted, "rates_bps": [link.rate_from("b"), link.rate_from("a")]}
        rates = json.loads(await _in_process("speed", given, SPEED_WITHIN_S))
        return {
            **rates,
            "is_shaped": bool(pair.classes or any(link.name in each.links for each in pair.reservations)),
        }

    async def _capture(self, arguments: Mapping[str, Any]) -> Result:
        asked = read_record(Capture, "", arguments)
        if not allows_captures(self._state_dir.parent):
            raise InvalidInputError("", "the device's owner has forbidden packet captures")
        if asked.interface not in (names := [name for _, name in socket.if_nameindex()]):
            raise InvalidInputError("interface", f"must be one of {', '.join(names[:20])}")
        counts, _, file = (await _in_process("capture", asdict(asked), asked.duration_s)).partition(b"\n")
        self._captures = {(name := secrets.token_hex(8)): file}
        asyncio.get_running_loop().call_later(CAPTURE_KEPT_S, self._captures.clear)
        return {**json.loads(counts), "capture": name, "size_bytes": len(file)}

    async def _capture_part(self, arguments: Mapping[str, Any]) -> Result:
        if (file := self._captures.get(arguments["capture"])) is None:
            raise InvalidInputError("", "the capture has expired, or another one has replaced it")
        offset = whole_of("offset", arguments["offset"], 0, len(file))
        if offset + CAPTURE_PART_BYTES >= len(file):
            self._captures.clear()
        return {"base64": base64.b64encode(file[offset : offset + CAPTURE_PART_BYTES]).decode()}


async def _in_process(
    module: str, arguments: Result, takes_s: float, stdin: socket.socket | None = None
) -> bytes:
    """Return the output of one of this package's programs. It ends with the agent."""
    process = await asyncio.create_subprocess_exec(
        *at_normal_priority(sys.executable, "-m", f"{__package__}.{module}", json.dumps(arguments)),
        stdin=stdin.fileno() if stdin else subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        env=child_environment(),
    )
    try:
        async with asyncio.timeout(takes_s + START_WITHIN_S):
            output, errors = await process.communicate()
    finally:
        if process.returncode is None:
            process.kill()
    if process.returncode:
        raise OSError(errors.decode(errors="replace").strip().rpartition("\n")[2] or "its process was killed")
    return output
