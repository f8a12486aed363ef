"""Who enters the sites, starts their agents, and looks at the WAN."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

from nfvportal.lab.launch import LabForbidden
from nfvportal.linux.daemons import process_end
from nfvportal.plane.jit.directory import cache_directory
from nfvportal.supervise.check import RoundTrip
from tests import CHECKOUT
from tests.bed.network import LANS, PORTAL_ADDRESS, PREFIX, SITES, inside, network, run, second_gateway_wire
from tests.bed.operator import PortalClient
from tests.bed.portal import WholePortal, whole_portal
from tests.support.waiting import PATIENCE_S, wait_until

RATES_BPS = {"fiber": 50_000_000, "dsl": 20_000_000}
TRAFFIC = Path(__file__).with_name("traffic.py")


def inventory() -> dict[str, str]:
    """Return what an operator types, as CSV: branch 2, whose links are tunnels, and the hosts of all sites."""
    sites, devices, interfaces, links = (
        ["name,title"], ["name,site,kind,roles"], ["device,name,addresses"], ["name,kind,a,b,capacity_bps,tunnel_port"],
    )  # fmt: skip
    for number, site in enumerate(SITES, 1):
        lan = LANS[site]
        devices.append(f"{site}-host,{site},host,wan.host")
        interfaces.append(f"{site}-host,eth0,{lan[0].replace('.1/24', '.10/24')}")
        if site == "b2":
            sites.append("b2,Branch 2")
            devices.append("b2-gw,b2,gateway,wan.gateway")
            interfaces += [f"b2-gw,wan{wan},172.31.{wan}.{number}/24" for wan in (1, 2)]
            interfaces.append(f"b2-gw,lan0,{' '.join(lan)}")
            links += [
                f"b2-{name},wan,b2-gw:wan{wan},hq-gw:wan{wan},{rate_bps},{40_000 + wan}"
                for wan, (name, rate_bps) in enumerate(RATES_BPS.items(), 1)
            ]
    pairs = ["name,gateway_a,gateway_b,remote_prefixes,links,virtual_subnets", pair_line("b2")]
    tables = {"sites": sites, "devices": devices, "interfaces": interfaces, "links": links}
    texts = {f"inventory/{name}": "\n".join(lines) for name, lines in tables.items()}
    return texts | {"wan/site-pairs": "\n".join(pairs)}


def pair_line(site: str) -> str:
    """Return the line that joins a branch to the headquarters."""
    subnets = " ".join(
        f"index={index};prefix={address.replace('.1/24', '.0/24')}{';is_default=yes' if index == 1 else ''}"
        for index, address in enumerate(LANS[site], 1)
    )
    return f"{site}-hq,{site}-gw,hq-gw,10.20.0.0/24,{site}-fiber {site}-dsl,{subnets}"


def with_numba() -> tuple[str, str]:
    """Return the variables that give an enrolled agent the checkout's Python, with numba and compiled kernels."""
    return f"PATH={Path(sys.executable).parent}:{os.environ['PATH']}", f"NFV_CACHE_DIR={cache_directory()}"


class SiteOperator(PortalClient):
    """Acts on one portal; ends what it started."""

    LINK_COUNT = 4

    def __init__(self, portal: WholePortal, folder: Path) -> None:
        self._folder = folder
        self._processes = ExitStack()
        self.portal = portal
        trip = RoundTrip(portal.url, portal.password)
        trip.login()
        super().__init__(trip.browser)

    def __enter__(self) -> "SiteOperator":
        try:
            self._enter_all()
        except BaseException:
            self._processes.close()  # nobody calls ``__exit__`` then
            raise
        return self

    def _enter_all(self) -> None:
        self.join("hq-gw", self.add_site(name="hq", title="Headquarters"))
        self.join("b1-gw", self.add_site(**self.branch("b1")))
        for table, text in inventory().items():
            self.enter(table, text)
        for pair in ("b1", "b2-hq"):  # by default, each cut of a link doubles the wait of the next test
            self.change("wan/site-pairs", {"name": pair}, hold_max_s=1)
        for device in self.browser.rows("/api/v1/inventory/devices/"):
            if device["name"] not in ("hq-gw", "b1-gw"):
                self.agent_start(device)
        self.start("hq-host", sys.executable, str(TRAFFIC), "echo")
        self.sink_path = self.start("hq-host", sys.executable, str(TRAFFIC), "sink")
        self.wait_up()

    def __exit__(self, *_: object) -> None:
        self._processes.close()

    def branch(self, site: str) -> dict[str, str]:
        """Return what an operator fills into the form for a branch, once the headquarters' gateway has joined."""
        ends = {
            row["name"]: row["id"] for row in self.browser.rows("/api/v1/inventory/interfaces/?device=hq-gw")
        }
        rates = {
            f"rate_{ends[f'wan{wan}']}": str(rate_bps / 1e6)
            for wan, rate_bps in enumerate(RATES_BPS.values(), 1)
        }
        networks = ", ".join(lan.replace(".1/24", ".0/24") for lan in LANS[site])
        there = {"headquarters": "hq-gw", "remote_networks": "10.20.0.0/24"}
        return {"name": site, "networks": networks, **there, **rates}

    def join(self, device: str, line: str, *variables: str) -> None:
        """Paste a line on a device, and wait until the portal knows its interfaces."""
        command = line.replace(
            "$(command -v sudo) sh", f"NFV_AGENT_FOLDER={self._folder}/{device} sh -s -- --foreground"
        )
        said = self.start(device, "env", *variables, "sh", "-c", command)
        try:
            wait_until(lambda: "is enrolled" in said.read_text(), f"{device} joins")
        except AssertionError as error:
            raise AssertionError(f"{error}: {said.read_text()}") from None

    def add_second_gateway(self, site: str) -> None:
        """Give a site another gateway, with the addresses that the page proposes; wait until it stands by."""
        second_gateway_wire(site)
        path = f"/wan/gateways/{site}-gw/"
        (proposed,) = re.findall(r">([^<]+)</textarea>", self.browser.request("GET", path)[2].decode())
        self.join(f"{site}-gw2", self.add_site(f"{path}change/", does="add", addresses=proposed))
        self.wait_standing_by(site)

    def wait_standing_by(self, site: str) -> str:
        """Wait until one of a site's gateways stands by; return the one at work."""

        def at_work() -> str | None:
            page = self.browser.request("GET", f"/wan/gateways/{site}-gw/")[2].decode()
            found = {word: name for name, word in re.findall(r">(\S+)</a>\s+<span[^>]+>([^<]+)", page)}
            return found.get("active") if "standby" in found else None

        return str(wait_until(at_work, f"a gateway of {site} stands by", every_s=0.2))

    def agent_start(self, device: dict[str, Any]) -> None:
        """Start the agent of a device with a new token."""
        name = device["name"]
        token = self._folder / f"{name}.token"
        token.write_text(self.token_of(device))
        self.start(
            name, sys.executable, "-m", "nfvportal.agent", "--device", name, "--token-file", str(token),
            "--portal", self.portal.url.replace("http:", "ws:"), "--state-dir", str(self._folder / name),
        )  # fmt: skip

    def agent_folder(self, device: str) -> Path:
        """Return where a device's agent is installed."""
        return self._folder / device

    def stop_agent(self, device: str, number: int = signal.SIGTERM) -> Callable[[], Path]:
        """Return a function that starts it again."""
        for pid in run("ip", "netns", "pids", f"{PREFIX}{device}").split():
            with suppress(OSError):
                command, variables = (
                    Path("/proc", pid, name).read_text().split("\0")[:-1] for name in ("cmdline", "environ")
                )
                if command[1:3] == ["-m", "nfvportal.agent"]:
                    folder = str(Path("/proc", pid, "cwd").readlink())
                    assert process_end(int(pid), number, PATIENCE_S)
                    return partial(self.start, device, "env", "-C", folder, *variables, *command)
        raise AssertionError(f"{device} has no agent")

    def token_of(self, device: dict[str, Any]) -> str:
        """Give a device a new token and return it."""
        _, answer = self.post(f"/api/v1/inventory/devices/{device['id']}/rotate-token/", {})
        return str(json.loads(answer)["token"])

    def start(self, device: str, *command: str) -> Path:
        """Start a program on a device until the end; return the file with what it prints."""
        path = self._folder / f"{device}-{len(list(self._folder.iterdir()))}.out"
        with path.open("wb") as output:
            process = subprocess.Popen(
                inside(device, *command),
                cwd=CHECKOUT, stdout=output, stderr=subprocess.STDOUT, start_new_session=True,
            )  # fmt: skip
        self._processes.callback(process.wait, 30)
        self._processes.callback(os.killpg, process.pid, signal.SIGTERM)  # with what a shell started in it
        return path

    def log_ends(self, lines: int = 25) -> str:
        """Return the last lines that each program on a device has printed."""
        ends = {
            path.name: path.read_text().splitlines()[-lines:] for path in sorted(self._folder.glob("*.out"))
        }
        return "\n".join(f"--- {name}\n" + "\n".join(end) for name, end in ends.items())

    def wait_up(self) -> None:
        """Wait until every link of every branch is up."""

        last: dict[str, str] = {}

        def is_up() -> bool:
            last.update(self.states())
            return len(last) == self.LINK_COUNT and set(last.values()) == {"up"}

        try:
            wait_until(is_up, "all links are up", every_s=0.5)
        except AssertionError as error:
            raise AssertionError(f"{error}: {last}") from None

    def failovers(self) -> dict[int, str]:
        """Return the link of every failover, by its number."""
        return {row["id"]: row["link"] for row in self.browser.rows("/api/v1/wan/failovers/")}


@contextmanager
def entered_sites(
    kind: type[SiteOperator] = SiteOperator, make_network: Callable[[], None] | None = None
) -> Iterator[SiteOperator]:
    """Make the network, a portal without lab and demo, and an operator whose branches are up.

    Raises:
        LabForbidden: this machine does not let us; says what it takes.
    """
    if sys.platform != "linux" or os.geteuid() != 0 or not (shutil.which("ip") and shutil.which("nft")):
        raise LabForbidden("sites out of network namespaces need root, iproute2 and nftables")
    with (
        tempfile.TemporaryDirectory(prefix="nfvsite-") as folder,
        network(make_network),
        whole_portal("--no-lab", "--no-demo", "--host", PORTAL_ADDRESS) as portal,
        kind(portal, Path(folder)) as operator,
    ):
        yield operator


def traffic(device: str, *arguments: str) -> subprocess.Popen[str]:
    """Start traffic on a device to the headquarters' host."""
    return subprocess.Popen(
        inside(device, sys.executable, str(TRAFFIC), *arguments), stdout=subprocess.PIPE, text=True
    )


def wait_answered(device: str, server: str) -> None:
    """Wait until a device's datagrams come back from a server."""
    assert traffic(device, "answer", server, str(PATIENCE_S)).communicate()[0], f"{device} reaches {server}"
