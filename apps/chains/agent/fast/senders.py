"""Frames that wait to leave by one socket, with one system call."""

from nfvportal.datapath.plane.bursts import FRAMES_MAX, put_frame, send_frames
from nfvportal.datapath.plane.jit.kernels import inlined
from nfvportal.datapath.plane.memory import add64, load64, store64
from nfvportal.datapath.plane.records import Record, word


class Sender(Record):
    """One socket."""

    descriptor = word()
    burst = word()
    queued = word()


@inlined
def send_queued(sender: int) -> None:
    """Send the frames that wait."""
    if load64(sender + Sender.queued):
        send_frames(
            load64(sender + Sender.burst), load64(sender + Sender.descriptor), load64(sender + Sender.queued)
        )
        store64(sender + Sender.queued, 0)


@inlined
def queue_frame(sender: int, frame: int, size: int) -> None:
    """Add a frame, which must stay where it is until it is sent."""
    if load64(sender + Sender.queued) == FRAMES_MAX:
        send_queued(sender)
    put_frame(load64(sender + Sender.burst), load64(sender + Sender.queued), frame, size)
    add64(sender + Sender.queued, 1)
