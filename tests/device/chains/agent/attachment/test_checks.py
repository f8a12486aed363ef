"""Specs and machines that cannot carry an attachment point are rejected by name."""

import contextlib
import os
from typing import Any

import pytest

from apps.chains.agent.classifier.attachment.checks import machine_check
from apps.chains.agent.classifier.attachment.spec import parse_attachment
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux import commands
from nfvportal.datapath.linux.netlink import Netlink
from tests.device.in_namespace import in_namespace, ip

SPEC = {"mode": "transparent", "ingress": "lan0", "egress": "wan0"}


def error_of(**changes: Any) -> str:
    try:
        attachment = parse_attachment(SPEC | changes)
        assert attachment is not None
        with contextlib.closing(Netlink()) as netlink:
            machine_check(netlink, attachment)
    except InvalidInputError as error:
        return str(error)
    return ""


def test_a_spec_without_the_fields_has_no_attachment_point() -> None:
    assert parse_attachment({"ingress": "ingress", "egress": "egress"}) is None


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("mode", "bridged"),
        ("on_failure", None),
        ("propagates_link_state", "yes"),
        ("ingress", 'a"b'),
        ("ingress", "eth*"),
        ("ingress", "é" * 8),
        ("ingress", "nfvc-lan"),
        ("egress", ""),
        ("egress", "lan0"),
    ],
)
def test_a_bad_field_is_named(field: str, value: object) -> None:
    with pytest.raises(InvalidInputError) as caught:
        parse_attachment(SPEC | {field: value})
    assert caught.value.field == field


@in_namespace
def test_errors_name_the_interface_address_or_program() -> None:
    assert error_of() == "ingress: lan0 does not exist"
    ip("link add lan0 type veth peer far0")
    assert error_of() == error_of(mode="routed") == "egress: wan0 does not exist"
    assert error_of(mode="routed", egress="") == ""
    assert error_of(egress="lo") == "egress: lo is not an Ethernet interface"
    ip("link add wan0 type veth peer far1")
    ip("address add 192.0.2.1/24 dev wan0")
    assert "wan0 has the address 192.0.2.1" in error_of(propagates_link_state=True)
    for backends in ([], ["10.0.0.1"]):
        addresses = [{"path": 1, "address": "192.0.2.1", "backends": backends}]
        assert "192.0.2.1 is this machine's own, on wan0" in error_of(mode="routed", addresses=addresses)
    ip("link add br0 type bridge")
    ip("link set lan0 master br0")
    assert error_of() == "ingress: lan0 is a port of bridge br0"
    assert error_of(mode="routed", ingress="br0") == ""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", os.devnull)
        patch.setattr(commands, "SYSTEM_DIRECTORIES", ())
        assert error_of() == "ip is not installed on this device: install iproute2"
