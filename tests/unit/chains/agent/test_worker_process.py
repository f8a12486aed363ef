"""What a forked worker keeps of its parent."""

import os
import socket

from apps.chains.agent.shared.worker_process import fork_worker


def test_a_worker_releases_inherited_files_and_their_objects_close_none_of_its_own():
    inherited, peer = socket.socketpair()

    def run(end):
        own = [os.open(os.devnull, os.O_RDONLY) for _ in range(inherited.fileno())]
        end.send(b"started")
        end.recv(1)
        inherited.close()
        for descriptor in own:
            os.fstat(descriptor)
        end.send(b"intact")

    pid, end = fork_worker(run)
    with end, peer:
        end.settimeout(120)
        peer.settimeout(120)
        inherited.close()
        assert end.recv(10) == b"started"
        assert peer.recv(1) == b""
        end.send(b"!")
        assert end.recv(10) == b"intact"
    os.waitpid(pid, 0)
