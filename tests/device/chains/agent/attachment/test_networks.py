"""A routed attachment point with several LAN interfaces, or with a standby."""

from apps.chains.agent.classifier.attachment.public_addresses import public_addresses_ensure
from apps.chains.agent.classifier.attachment.spec import Attachment
from tests.bed.inline import CLIENT_6, DENIED_PORT, ROLE, SERVER, SERVER_6, running_box
from tests.device.chains.agent.attachment.inline_chain import FIREWALL, NAT, PUBLIC
from tests.device.chains.agent.rack_chains import chain_of
from tests.device.in_namespace import in_namespace, ip


@in_namespace
def test_a_further_interface_is_blocked_until_attached_and_then_filtered_and_translated(tmp_path):
    with running_box(tmp_path, is_router=True) as box:
        ip("link add first up type veth peer name first-peer")
        ip("link set first-peer up")
        box.deploy(chain_of(FIREWALL, NAT), waits_for_samples=False)
        ip("link delete lan0")
        box.agent.want(
            ROLE, box.agent.desired[ROLE]["spec"] | {"ingress": "first", "other_ingress": ["lan0"]}
        )
        box.wait_for(ingress="first", error="lan0 does not exist")
        box.agent.stop()
        box.plug("lan0")
        assert box.arrivals(SERVER) == box.arrivals(SERVER_6) == []
        box.start()
        box.wait_passes()
        assert (box.transfer(), box.transfer(SERVER_6)) == (PUBLIC, CLIENT_6)
        assert box.arrivals(SERVER, DENIED_PORT) == box.arrivals(CLIENT_6, is_inbound=True) == []


@in_namespace
def test_only_the_active_machine_answers_for_a_public_address(tmp_path):
    attachment = Attachment("lan0", "wan0", is_routed=True, public_addresses=(PUBLIC,))
    with running_box(tmp_path, is_router=True):
        for is_active in (False, True, False):
            public_addresses_ensure(attachment, is_active=is_active)
            assert (PUBLIC in ip("neighbour show proxy"), PUBLIC in ip("route")) == (is_active, True)
