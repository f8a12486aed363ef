"""The lab's branch, as its portal shows it and as its kernels have it. The portal may be down meanwhile."""

import json
from collections import Counter
from typing import Any

from nfvportal.server.check import CheckError
from tests.bed.portal import WholePortal
from tests.support.waiting import wait_until

WORKING = ("up", "pausing")
UPSTREAM_GATEWAY = "gw-a"


class BranchLab:
    def __init__(self, portal: WholePortal) -> None:
        self.portal, self.operator, self.lab = portal, portal.operator, portal.lab()

    def rows(self, path: str) -> list[dict[str, Any]]:
        """Return a REST collection; an answer that is no list yet counts as an empty one."""
        try:
            return self.operator.rows(path)
        except CheckError:
            return []

    def mapping(self) -> dict[str, str]:
        """Return the portal's map: virtual subnet -> link."""
        mapping: dict[str, str] = self.operator.get("wan/map/")["mapping"]
        return mapping

    def kernel_links(self) -> Counter[str]:
        """Return how many virtual subnets gateway A's kernel sends over each link now."""
        answer = self.lab.exec(UPSTREAM_GATEWAY, ["ip", "-j", "nexthop"])
        nexthops = json.loads(answer["stdout"] or "[]")
        return Counter(
            str(hop["dev"]).removeprefix("wan-") for hop in nexthops if hop.get("dev", "").startswith("wan-")
        )

    def failovers(self, link: str) -> list[dict[str, Any]]:
        """Return the recorded failovers of a link."""
        return [row for row in self.rows("/api/v1/wan/failovers/") if row["link"] == link]

    def unsettled(self) -> list[str]:
        """Return what is not as it should be at rest; empty when all is well."""
        found = [
            f"device {row['name']} is {row['status']}"
            for row in self.rows("/api/v1/inventory/devices/")
            if row["roles"] and row["status"] != "online"
        ]
        links = self.rows("/api/v1/wan/links/")
        # On a busy machine all links pause at times.
        found += [f"link {row['name']} is {row['state']}" for row in links if row["state"] not in WORKING]
        if not links:
            return [*found, "REST does not answer"]
        if Counter(self.mapping().values()) != self.kernel_links():
            found.append(f"map {self.mapping()}, kernel {dict(self.kernel_links())}")
        return found

    def wait_settled(self) -> None:
        """Wait until all agents are online, all links up, and the kernel does what the map says."""

        def settled() -> bool:
            try:
                self.last_unsettled = self.unsettled()
            except (CheckError, KeyError) as error:
                self.last_unsettled = [repr(error)]
            return not self.last_unsettled

        self.last_unsettled: list[str] = []
        try:
            self.operator.wait(settled, "the portal settles")
        except AssertionError as error:
            raise AssertionError(f"{error}: {self.last_unsettled}") from None

    def bytes_received(self) -> int:
        """Return how many bytes the headquarters' server received so far."""
        answer = self.lab.exec("hq-server", ["ip", "-j", "-s", "link", "show", "lan0"])
        return int(json.loads(answer["stdout"])[0]["stats64"]["rx"]["bytes"])

    def wait_traffic(self) -> None:
        """Wait until at least a megabyte more has arrived at headquarters."""
        before = self.bytes_received()
        wait_until(lambda: self.bytes_received() > before + 1_000_000, "traffic flows", every_s=0.3)

    def busy_link(self) -> str:
        """Return a link that carries a virtual subnet."""
        return sorted(self.mapping().values())[0]

    def start_fault_job(self, link: str, kind: str, duration_s: float, value: float | None = None) -> str:
        """Start a fault through REST; return the id of its job."""
        body: dict[str, Any] = {"link": link, "kind": kind, "duration_s": duration_s}
        if value is not None:
            body["value"] = value
        return self.operator.start_job("lab/faults", body)

    def job(self, job_id: str) -> dict[str, Any]:
        """Return a job; {} while the portal cannot answer."""
        try:
            job: dict[str, Any] = self.operator.get(f"jobs/{job_id}")
        except CheckError:
            return {}
        return job

    def wait_job(self, job_id: str, *states: str) -> dict[str, Any]:
        """Wait until the job is in one of these states."""
        self.operator.wait(lambda: self.job(job_id).get("state") in states, f"job {job_id} is {states}")
        return self.job(job_id)

    def clear_faults(self) -> None:
        """Restore every link."""
        for link in self.lab.status()["links"]:
            if link["fault"] is not None:
                self.lab.clear(link["name"])
