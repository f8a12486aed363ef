"""The scenario that ``CONTRIBUTING.md`` shows."""

from tests.bed.internet import PUBLIC, WEB
from tests.bed.network import Host
from tests.bed.traffic import seen_as
from tests.support.waiting import wait_until


def public_address():
    return seen_as(Host("b1-host"), Host("web"), WEB)


def test_break_out_can_be_disabled(operator):
    wait_until(lambda: public_address() in PUBLIC.values(), "the host has Internet access")
    operator.change_pair("b1", internet_access="off")
    operator.wait_applied("b1-gw")
    wait_until(lambda: not public_address(), "the host has no Internet access")
