"""The whole portal over the lab's branch: 1 % of the packets, compared with the sockets; a verdict and its end."""

import re
import time
from typing import Any

import pytest

from tests.bed.portal import WholePortal
from tests.support.waiting import wait_until

HOST, SERVER = "branch-host", "10.2.0.10"
Answer = dict[str, Any]


class Asker:
    """Compares the portal's connections with the kernel's sockets."""

    def __init__(self, portal: WholePortal) -> None:
        self.operator = portal.operator
        self.lab = portal.lab()
        self.compared: Answer = {}

    def sockets(self, port: int) -> set[tuple[str, int]]:
        """Return the host's ends of the subflows to a port of the server, as the kernel lists them."""
        command = ["ss", "-Htn", "state", "established", "dst", f"{SERVER}:{port}"]
        result = self.lab.exec(HOST, command)
        assert result["exit_code"] == 0, result
        ends = [line.split()[2] for line in str(result["stdout"]).splitlines() if line.strip()]
        # A subflow that is bound to an interface is listed as address%interface.
        return {
            (address.partition("%")[0], int(number))
            for address, _, number in (end.rpartition(":") for end in ends)
        }

    def found(self, port: int) -> Answer | None:
        """Return the connection that holds exactly the subflows that the sockets have."""
        wanted = self.sockets(port)
        self.compared = {"sockets": sorted(wanted), "portal": []}
        if len(wanted) < 3:
            return None
        for row in self.operator.get("mptcp/connections/?min_subflows=2&domain=branch&page_size=200")[
            "results"
        ]:
            detail = self.operator.get(f"mptcp/connections/{row['id']}/")
            live = [flow for flow in detail["subflows"] if flow["state"] != "closed"]
            ends = {(flow["a"], flow["a_port"]) for flow in live}
            if ends == wanted and all((flow["b"], flow["b_port"]) == (SERVER, port) for flow in live):
                return detail
            self.compared["portal"].append(sorted(ends))
        return None

    def wait_found(self, port: int) -> Answer:
        """Wait for that connection; who waits in vain is told what sockets and portal have."""
        try:
            return wait_until(lambda: self.found(port), "the subflows of the sockets", every_s=1)
        except AssertionError as error:
            raise AssertionError(f"{error}: {self.compared}") from None

    def received_bytes(self, port: int) -> int:
        """Return how many bytes the server's kernel has taken on all subflows of a port."""
        result = self.lab.exec("hq-server", ["ss", "-Htni", "state", "established", "sport", "=", f":{port}"])
        return sum(int(number) for number in re.findall(r"bytes_received:(\d+)", str(result["stdout"])))


@pytest.fixture
def asker(portal: WholePortal) -> Asker:
    return Asker(portal)


def test_sampled_connection_has_the_subflows_of_the_sockets(asker: Asker) -> None:
    started_s = time.monotonic()
    detail = asker.wait_found(5001)
    print(f"found after {time.monotonic() - started_s:.1f} s, confidence {detail['confidence']:.6f}")
    assert detail["confidence"] > 0.99
    assert {flow["seen_by"][0] for flow in detail["subflows"]} == {"gw-a:lan0"}
    address, number = sorted(asker.sockets(5001))[0]
    answer = asker.operator.get(f"mptcp/lookup/?src={address}&src_port={number}&dst={SERVER}&dst_port=5001")
    assert answer["connection"]["id"] == detail["id"]
    assert len(answer["siblings"]) >= 2


def test_verdict_stops_the_connection_no_other_and_is_undone(asker: Asker) -> None:
    detail = asker.wait_found(5001)
    body = {
        "connection": detail["id"],
        "reason": "test",
        "expires_in_s": 600,
        "force": not detail["is_blockable"],
    }
    verdict = asker.operator.post("mptcp/block-rules/", body)

    def grows(port: int) -> bool:
        before = asker.received_bytes(port)
        time.sleep(1)  # the measure itself: what arrives within a second
        return asker.received_bytes(port) > before

    wait_until(lambda: not grows(5001), "nothing more arrives on the blocked connection")
    wait_until(lambda: grows(5002), "the other connection goes on")
    assert not grows(5001)
    asker.operator.post(f"mptcp/block-rules/{verdict['id']}/unblock/", {"reason": "enough"})
    wait_until(lambda: grows(5001), "traffic flows again")
