"""Answers the portal's ``ask`` frames. Questions change nothing on the device."""

import asyncio
import json
import logging
from collections.abc import Awaitable, Callable, Mapping
from contextlib import nullcontext
from dataclasses import asdict, replace
from typing import Any, Final

from nfvportal.common import wire
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.records import record
from nfvportal.common.wire import Frame
from nfvportal.datapath.linux.trace_records import Packet, Trace
from nfvportal.datapath.linux.tracer import trace_exchange

logger = logging.getLogger(__name__)
MAX_WAITING: Final = 16


class Questions:
    """Answers one question at a time, so that users cannot keep a device busy.

    Args:
        facts_of: returns what each running role says about a trace.
        preview: returns what a role expects of a change.
        run_tool: returns the result of a role's tool. Tools take long, so the role limits them and they need no turn.
    """

    def __init__(
        self,
        facts_of: Callable[[Trace], Mapping[str, object]],
        preview: Callable[[str, Any], Awaitable[Mapping[str, object]]],
        run_tool: Callable[[str, str, Any], Awaitable[Mapping[str, object]]],
    ) -> None:
        self._facts_of, self._preview, self._run_tool = facts_of, preview, run_tool
        self._turn = asyncio.Lock()
        self._tasks: set[asyncio.Task[None]] = set()

    def ask(self, frame: Frame, reply: Callable[[Frame], None]) -> None:
        """Answer in the background. Must run on the event loop."""
        if len(self._tasks) >= MAX_WAITING:
            reply(_answer(frame, error="it is busy with other questions"))
            return
        task = asyncio.create_task(self._reply(frame, reply))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _reply(self, frame: Frame, reply: Callable[[Frame], None]) -> None:
        try:
            async with nullcontext() if frame["question"] == wire.RUN_TOOL else self._turn:
                data = await self._data(frame["question"], frame["data"])
            answer = json.loads(wire.encode(_answer(frame, data)))
        except Exception as error:
            logger.warning("could not answer %s", frame["question"], exc_info=True)
            answer = _answer(frame, error=str(error)[:500] or type(error).__name__)
        reply(answer)

    async def _data(self, question: str, data: Any) -> Mapping[str, object]:
        if question == wire.RUN_TOOL:
            return await self._run_tool(data["role"], data["tool"], data["arguments"])
        if question == wire.PREVIEW_CHANGE:
            return await self._preview(data["role"], data["spec"])
        if question != wire.EXPLAIN_PACKET:
            raise InvalidInputError(
                "question", f"must be {wire.EXPLAIN_PACKET}, {wire.PREVIEW_CHANGE} or {wire.RUN_TOOL}"
            )
        packet = record(Packet)("packet", data)
        trace, *replies = await _traces(packet)
        facts = (each for each in self._facts_of(trace).values() if isinstance(each, Mapping))
        known = [each["arrival_interface"] for each in facts if "arrival_interface" in each]
        if known and not packet.interface:
            trace, *replies = await _traces(replace(packet, interface=str(known[0])))
        return {
            "trace": asdict(trace),
            "facts": self._facts_of(trace),
            "reply": next(map(asdict, replies), None),
        }


async def _traces(packet: Packet) -> list[Trace]:
    return await asyncio.to_thread(lambda: list(trace_exchange(packet)))


def _answer(frame: Frame, data: Mapping[str, Any] | None = None, error: str | None = None) -> Frame:
    return {"type": "answer", "id": frame["id"], "data": data, "error": error}
