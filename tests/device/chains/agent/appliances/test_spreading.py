"""Several active instances of a stateful bridge, which passes a reply only if it has seen the request."""

from contextlib import ExitStack

import pytest

from nfvportal.datapath.linux.descriptors import readable
from nfvportal.datapath.plane.packet_socket import received_by
from tests.bed.appliances import Machine
from tests.bed.inline import SERVER, SERVER_6, running_box, socket_to
from tests.bed.network import at
from tests.device.chains.agent.appliances.appliance_chains import FILE, appliance, between, wait_for_health
from tests.device.chains.agent.attachment.offloading import needs_bpf
from tests.device.chains.agent.foreign_bed import with_tool
from tests.support.waiting import PATIENCE_S, wait_until

# Much more than the probes that an instance gets meanwhile.
DATA = FILE[:5000]


class Connection:
    """UDP, so that each datagram is fragmented."""

    def __init__(self, box, target, resources):
        self.client, self.server = (
            resources.enter_context(socket_to(host, target)) for host in (box.client, box.server)
        )
        self.server.bind(("", 0))
        self.client.connect((target, self.server.getsockname()[1]))

    def instance(self, machines):
        """Exchange a request and a reply; return the only instance that has had them."""
        before = [carried_bytes(one) for one in machines]
        self.client.send(DATA)
        data, peer = self.server.recvfrom(9000)
        self.server.sendto(data, peer)
        assert self.client.recv(9000) == DATA
        (name,) = (
            one.name
            for one, had in zip(machines, before, strict=True)
            if carried_bytes(one) - had > len(DATA)
        )
        return name

    def check_error(self):
        """Only the connection's instance knows what an ICMP error is about."""
        self.server.close()
        self.client.send(b"anybody there?")
        assert readable([self.client], PATIENCE_S)
        with pytest.raises(ConnectionRefusedError):
            self.client.recv(9)


def carried_bytes(machine):
    with at(machine.name):
        return sum(received_by(side)[0] for side in ("lan", "wan"))


@needs_bpf
@pytest.mark.parametrize("is_steered", [True, False])
@with_tool("nft")
@pytest.mark.long(unless=["True"])
def test_connections_stay_with_their_instance_until_it_fails(tmp_path, is_steered):
    with running_box(tmp_path, is_router=False) as box, ExitStack() as resources:
        machines = one, two, three = [Machine(name) for name in ("one", "two", "three")]

        def deploy(*specs):
            chain = between(appliance(spreads_connections=True))
            box.deploy(chain, appliances={"box": list(specs)}, offloads_flows=is_steered)

        def opened():
            made = [Connection(box, target, resources) for target in (SERVER, SERVER_6) * 15]
            return {each: each.instance(machines) for each in made}

        def places(connections):
            return {each: each.instance(machines) for each in connections}

        deploy(one.spec, two.spec)
        wait_for_health(box, in_use=["one", "two"])
        for target in (SERVER, SERVER_6):
            box.wait_passes(target)
            for _ in range(4):
                box.transfer(target, 100_000)
        first = opened()
        assert set(first.values()) == {"one", "two"}

        deploy(one.spec | {"is_draining": True}, two.spec, three.spec)
        wait_for_health(box, in_use=["two", "three"])
        assert places(first) == first
        second = opened()
        assert set(second.values()) == {"two", "three"}

        moved = {each: "three" if name == "two" else name for each, name in (first | second).items()}
        with two.hung():
            wait_for_health(box, in_use=["three"])
            assert places(moved) == moved
        wait_for_health(box, in_use=["two", "three"])
        assert places(moved) == moved
        for each in list(first)[:4] + list(second)[:4]:  # the server limits its rate of errors
            each.check_error()

        with two.hung(), three.hung():
            wait_for_health(box, in_use=["one"])
            box.wait_passes()
            with one.hung():
                wait_for_health(box, in_use=[])
                wait_until(lambda: not box.arrivals(SERVER), "it fails closed")
