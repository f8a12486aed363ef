"""What reads packets has no root, and an NF from outside our code reaches no other chain."""

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from apps.chains.engine.chain import Chain, NfInstance, ServiceTime
from apps.chains.engine.profiles import ActionProfile
from tests.bed.inline import ROLE, SERVER, SERVER_ROLE, running_box, socket_to
from tests.device.chains.agent.rack_chains import chain_of
from tests.device.in_namespace import in_namespace
from tests.support import prying_nfs
from tests.support.chain_specs import NO_CHAIN, SERVERS, Run, classifier_spec, in_sequence, server_spec
from tests.support.confined import assert_confined
from tests.support.nf_packages import Environment, write_distribution
from tests.support.waiting import wait_until

HOSTILE_PORT = 6666


def children_of(pid):
    return list(map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split()))


def packet_loop(box):
    """Return the only process below the server's forwarder that maps a packet ring."""
    command = lambda pid: Path(f"/proc/{pid}/cmdline").read_bytes()  # noqa: E731
    (server,) = (pid for pid in children_of(box.agent.process.pid) if b"forwarder\0server" in command(pid))
    (loop,) = (pid for pid in children_of(server) if "socket:" in Path(f"/proc/{pid}/maps").read_text())
    return loop


def deploy(box, *chains):
    runs = [Run(one, in_sequence(one, SERVERS[0]), path=path) for path, one in enumerate(chains, 1)]
    rules = [{"path": 1, "match": {"proto": "udp", "dst_port": HOSTILE_PORT}, "skips": [2]}, {"path": 2}]
    box.agent.want(SERVER_ROLE, server_spec(SERVERS[0], runs) | {"fabric": "fabric1"})
    box.agent.want(
        ROLE,
        classifier_spec(runs)
        | NO_CHAIN
        | {"paths": [run.path_spec() for run in runs], "rules": rules, "mode": "transparent"},
    )
    box.start()
    box.agent.wait_applied()
    box.wait_passes()


@in_namespace
def test_an_nf_that_overwrites_its_shared_memory_harms_no_other_chain(tmp_path):
    environment, note = Environment(tmp_path / "venv"), tmp_path / "note"
    write_distribution(environment.packages, {"overwriting": "prying_nfs:Overwriting"})
    shutil.copy(prying_nfs.__file__, environment.packages)
    sys.executable = str(environment.python)  # for the agent; this process ends with the test
    note.touch()
    hostile = NfInstance("nf", "overwriting", ActionProfile(), ServiceTime(10), {"note": str(note)})
    other = chain_of(("wall", "firewall", {"default": "allow"}), ("ids", "ids", {}), ("count", "monitor", {}))
    with running_box(tmp_path, is_router=False) as box:
        deploy(box, Chain("hostile", (hostile,), 1.0), other)
        if os.geteuid() == 0 and Path("/proc/self/uid_map").read_text().split()[2] != "1":
            assert_confined(packet_loop(box))
        assert_confined(box.forwarder_pid(), "net_admin", "net_raw", "bpf", "perfmon")
        with socket_to(box.client, SERVER) as sender, socket_to(box.server, SERVER) as receiver:
            receiver.bind(("", 4000))

            def has_overwritten_often():
                sender.sendto(prying_nfs.SECRET, (SERVER, 4000))
                assert receiver.recv(99) == prying_nfs.SECRET
                with socket_to(box.client, SERVER) as trigger:
                    trigger.sendto(b"now", (SERVER, HOSTILE_PORT))
                box.transfer(size_bytes=300_000)  # it compares every byte
                return len(note.read_text().splitlines()) >= 4

            wait_until(has_overwritten_often, "the NF has overwritten its memory, also after restarts")
        assert {line.split()[1] for line in note.read_text().splitlines()} == {"False"}
        assert not box.agent.events("chains.forwarder_restarted")
        assert {one["instance"] for one in box.agent.events("chains.nf_restarted")} == set()


def test_a_kernel_that_leaves_its_memory_crashes_in_the_tests():
    script = (
        "import ctypes, sys; from nfvportal.datapath.plane.shared_memory import SharedMemory;"
        "memory = SharedMemory(104); ctypes.memset(memory.address + int(sys.argv[1]), 1, 1)"
    )
    codes = [
        subprocess.run([sys.executable, "-c", script, at], check=False).returncode
        for at in ("103", "104", "-4096")
    ]
    assert codes == [0, -signal.SIGSEGV, -signal.SIGSEGV]
