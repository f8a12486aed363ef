"""What it costs here to steer a packet through a program in the kernel; part of ``self_test``."""

import os
import signal
import socket
import time
from contextlib import ExitStack, closing
from statistics import median
from typing import Final

from apps.chains.agent.hosts.programs.namespace import Space
from apps.chains.agent.hosts.stages.links import Wire
from apps.chains.agent.hosts.stages.row import Member, Row
from apps.chains.agent.hosts.stages.row_programs import SAMPLE_COUNT
from apps.chains.agent.shared.stage_ports import name_for
from apps.chains.agent.shared.worker_process import fork_worker
from nfvportal.datapath.linux.descriptors import readable
from nfvportal.datapath.plane.packet_socket import PacketSocket

START_WITHIN_S: Final = 10.0


def kernel_hop_us(frame: bytes, every_s: float) -> float | None:
    """Return the median time of lone frames in a row whose program does nothing; ``None`` if the kernel refuses."""
    name = name_for("trial")
    pid, end = fork_worker(_forward_all)
    try:
        with end, ExitStack() as resources:
            if not readable([end], START_WITHIN_S):
                return None
            wire = resources.enter_context(closing(Wire(name, is_segmenting=True)))
            row = resources.enter_context(closing(Row(name, wire, {0: [[Member(1, 0, False, pid)]]})))
            sender = resources.enter_context(closing(PacketSocket(wire.outer[0], 0)))
            for _ in range(SAMPLE_COUNT):
                sender.send(frame)
                time.sleep(every_s)
            latencies_us = row.take_tallies(0)[0].latencies_us
            return median(latencies_us) if latencies_us else None
    except OSError:
        return None
    finally:
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)


def _forward_all(end: socket.socket) -> None:
    space = Space(is_inline=True)
    os.sched_setaffinity(0, space.cpus)
    entry, exit = PacketSocket("in"), PacketSocket("out", 0)
    end.send(b"ready")
    while readable([entry], START_WITHIN_S):
        for frame in entry.frames():
            exit.send(frame)
