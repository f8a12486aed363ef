"""The direct tunnel between the branches ``lyon`` and ``nice`` of ``offices.py``."""

from tests.bed.faults import dropped
from tests.bed.network import ip
from tests.bed.offices import public
from tests.support.waiting import wait_until

ROUTING = {"gateway": "paris-gw"}


def wait_shown(operator, state, words=""):
    def is_shown():
        return [(row["state"], words in row["message"]) for row in operator.rows("wan/direct-tunnels")] == [
            (state, True)
        ]

    operator.wait(is_shown, f"the path is {state} {words}")


def wait_removed(operator):
    wait_until(
        lambda: "nfvdirect" not in ip("lyon-gw", "link") + ip("nice-gw", "link"), "the tunnel is removed"
    )
    operator.wait(lambda: not operator.rows("wan/direct-tunnels"), "the portal forgets it")


def no_direct_path():
    ends = ", ".join(public(name, line) for name in ("lyon", "nice") for line in (1, 2))
    return dropped("net", "ip", "forward", f"ip saddr {{ {ends} }} ip daddr {{ {ends} }}")
