"""One datagram of a leader reaches all followers, on one device and over Ethernet, and nobody else's is copied."""

from apps.cluster.agent.raft.copies import Copies
from apps.cluster.agent.raft.wire import Kind, Wire
from nfvportal.datapath.linux.syscalls import offloads_off
from tests.bed import network
from tests.device.cluster.agent.kernel_help import introduced, skip_without_programs
from tests.device.cluster.agent.raft_bed import KEY, free_names
from tests.device.in_namespace import in_namespace, ip
from tests.support.waiting import wait_until

DATA = bytes(range(256)) * 10  # three datagrams


def received(wires: list[Wire]) -> list[list[bytes]]:
    return [[message.data for message in wire.receive()] for wire in wires]


@in_namespace
def test_members_on_one_device() -> None:
    skip_without_programs()
    leader, *followers = introduced(free_names(5))
    names = [wire.name for wire in followers]
    copies = Copies(leader.name)
    leader.send_once(names, DATA)
    assert received(followers) == [[DATA], [], [], []]  # without the program
    assert not copies.reach(names)
    copies.renew()
    assert copies.reach(names)
    assert not copies.reach(names[1:])
    leader.send_once(names, DATA)
    leader.send_once(names, b"short")
    assert received(followers) == [[DATA, b"short"]] * 4
    leader.send(Kind.MEMBER, names[0], b"for one")
    followers[1].send_once([names[0], names[2]], b"another's")
    assert received(followers) == [[b"for one", b"another's"], [], [], []]
    assert not any(wire.refused for wire in followers)
    copies.close()
    leader.send_once(names, b"after")
    assert received(followers) == [[b"after"], [], [], []]


@in_namespace
def test_members_over_ethernet() -> None:
    skip_without_programs()
    ip("link add lan type bridge")
    ip("address add 10.9.0.9/24 dev lan")
    ip("link set lan up")
    offloads_off("lan")  # so that checksums are computed, and checked
    followers = []
    for number in (1, 2, 3):
        network.add_machines(name := f"m{number}")
        network.wire(network.HERE, f"port{number}", name, "lan0")
        ip(f"link set port{number} master lan up")
        offloads_off(f"port{number}")
        with network.at(name):
            offloads_off("lan0")
            ip(f"address add 10.9.0.{number}/24 dev lan0")
            followers.append(Wire(f"10.9.0.{number}:4750", KEY, number))
    leader, names = Wire("10.9.0.9:4750", KEY, 9), [wire.name for wire in followers]

    def know_each_other() -> bool:
        """Each by itself: the ports of a bridge begin to forward one after the other, up to a second apart."""
        for name in names:
            leader.hello(name)
        received([leader, *followers])
        for name in names:
            leader.send_once([name], b"?")
        return all(received(followers))

    wait_until(know_each_other, "members know each other")
    copies = Copies(leader.name)

    def all_reached() -> bool:
        copies.renew()
        return copies.reach(names)

    wait_until(all_reached, "the program knows all neighbours")
    got: list[list[bytes]] = [[], [], []]
    leader.send_once(names, DATA)

    def all_arrived() -> bool:
        for kept, new in zip(got, received(followers), strict=True):
            kept += [data for data in new if data != b"?"]
        return all(got)

    wait_until(all_arrived, "copies for all")
    assert got == [[DATA]] * 3
    ip("link del lan")
    copies.renew()
    assert not copies.reach(names)
