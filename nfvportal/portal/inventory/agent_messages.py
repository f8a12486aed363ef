"""Messages to the session of a device, wherever in the portal it lives. Each may be lost."""

import json
import logging
import secrets
import time
from collections.abc import Mapping, Sequence
from typing import Any, Final

import redis
from asgiref.sync import async_to_sync
from channels.layers import get_channel_layer
from django.conf import settings

from nfvportal.common.wire import RUN_TOOL, Frame
from nfvportal.portal.inventory.models import Device, DeviceStatus
from nfvportal.portal.runtime.health.heartbeats import valkey

logger = logging.getLogger(__name__)
ANSWER_WITHIN_S: Final = 10
# Each fleet process listens to this group of the channel layer, and passes messages to its sessions.
AGENTS_GROUP: Final = "agents"


def agent_tell(device_id: int, message: str, **told: object) -> None:
    """Tell the device's session something; while Valkey is away it finds out by itself within seconds."""
    agents_tell([device_id], message, **told)


def agents_tell(device_ids: Sequence[int], message: str, **told: object) -> None:
    """Do the same for many devices, in one message."""
    layer = get_channel_layer()
    assert layer is not None

    if device_ids:
        async_to_sync(layer.group_send)(AGENTS_GROUP, {"type": message, "devices": list(device_ids), **told})


class NoAnswerError(Exception):
    """A device gave no usable answer. The message says why, as a sentence."""


class Question:
    """A question to a device's agent, sent on creation. Any web or worker process may ask.

    Args:
        question: also the capability that the agent must have announced.
        takes_s: the time that the agent needs, in addition to ``ANSWER_WITHIN_S``.
    """

    def __init__(self, device: Device, question: str, data: Mapping[str, object], takes_s: int = 0) -> None:
        self.device, self._within_s = device, ANSWER_WITHIN_S + takes_s
        self._id, self._deadline_s = secrets.token_hex(16), time.monotonic() + self._within_s
        self._obstacle, self._verb = "", "run the tool" if question == RUN_TOOL else "answer"
        if device.status != DeviceStatus.ONLINE:
            self._obstacle = f"The agent of {device.name} is offline."
        elif device.capabilities.get(question) is not True:
            self._obstacle = f"The agent of {device.name} is too old for this. Update it."
        else:
            agent_tell(device.pk, "agent.ask", id=self._id, question=question, data=dict(data))

    def answer(self) -> dict[str, Any]:
        """Wait for the answer and return its data, which the caller must validate.

        Raises:
            NoAnswerError: the agent is offline, too old, too slow, or reports an error.
        """
        if self._obstacle:
            raise NoAnswerError(self._obstacle)
        wait_s = max(self._deadline_s - time.monotonic(), 0.1)
        # The shared pool's timeout is shorter than this wait.
        with redis.Redis.from_url(
            settings.VALKEY_URL, socket_timeout=wait_s + 2, socket_connect_timeout=2
        ) as client:
            found: Any = client.blpop([_answer_key(self._id)], wait_s)
        if found is None:
            raise NoAnswerError(f"The agent of {self.device.name} did not answer within {self._within_s} s.")
        frame = json.loads(found[1])
        if frame["data"] is None:
            raise NoAnswerError(f"The agent of {self.device.name} could not {self._verb}: {frame['error']}.")
        return dict(frame["data"])


def answer_deliver(frame: Frame) -> None:
    """Hand an ``answer`` frame to the process that waits for it. If that fails, its wait times out."""
    key = _answer_key(frame["id"])
    try:
        with valkey().pipeline() as pipeline:
            pipeline.rpush(key, json.dumps(frame))
            pipeline.expire(key, 6 * ANSWER_WITHIN_S)
            pipeline.execute()
    except redis.RedisError as error:
        logger.warning("could not deliver an agent's answer: %s", error)


def _answer_key(question_id: str) -> str:
    return f"nfvportal:answer:{question_id}"
