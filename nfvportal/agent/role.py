"""What a role is and what it may use. A role is the IO shell around an engine."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Protocol, runtime_checkable

from nfvportal.agent.telemetry import Telemetry
from nfvportal.datapath.linux.trace_records import Trace


class RoleContext(Protocol):
    """What the agent gives a role. ``emit`` and ``sample`` may be called from any thread and never block."""

    device: str
    role: str
    state_dir: Path

    def emit(self, event: str, data: Mapping[str, object], at_s: float | None = None) -> None:
        """Report that something happened; kept until the portal has it (bounded)."""

    def sample(self, columns: Mapping[str, Sequence[object]]) -> None:
        """Report measurements as columns of equal length; dropped and counted when the portal is away for long."""


@runtime_checkable
class DownloadingContext(RoleContext, Protocol):
    """The context in an agent that can fetch files that are too large for a spec."""

    async def download(self, file: str, limit_bytes: int) -> bytes:
        """Return the portal's response to a GET with the device's token. Raises ``OSError`` if that fails."""


@runtime_checkable
class SummarisingContext(RoleContext, Protocol):
    """The context in an agent that keeps summaries until the portal has them."""

    telemetry: Telemetry | None


class Role(Protocol):
    """A part of the agent that makes the device match a spec."""

    def __init__(self, context: RoleContext) -> None:
        """Take the context; touch nothing on the device yet."""

    async def apply(self, spec: Mapping[str, Any]) -> None:
        """Make the device match ``spec``. Applying twice changes nothing.

        Raises:
            InvalidInputError: the spec breaks a limit; reported to the portal with field and limit.
        """

    def snapshot(self) -> Mapping[str, object]:
        """Return the role's whole state, sent as event ``<role>.state`` on every connect."""

    async def close(self) -> None:
        """Stop threads and sockets; leave the device's kernel state as it is."""


@runtime_checkable
class LastingRole(Role, Protocol):
    """A role whose work outlives it: routes, rules, addresses. It can undo them when the portal takes the role away."""

    async def withdraw(self) -> None:
        """Undo on the device what this role made, in this life or an earlier one. ``close`` follows."""


@runtime_checkable
class DetachingRole(Role, Protocol):
    """A role whose processes can keep working while the agent restarts."""

    async def detach(self, *, is_certain: bool) -> None:
        """Called instead of ``close`` if the agent may come back soon; ``is_certain``: it will."""


@runtime_checkable
class VerifyingRole(Role, Protocol):
    """A role that notices when it stops working. It then counts as failed, and is applied again until it works."""

    def verify_applied(self) -> None:
        """Raise ``InvalidInputError`` with the cause if the applied spec no longer works. It must not block."""


@runtime_checkable
class PreviewingRole(Role, Protocol):
    """A role that can tell the effect of a change before it is saved."""

    async def preview(self, spec: Mapping[str, Any]) -> Mapping[str, object]:
        """Return JSON facts about what some new parts of its spec would do. It changes nothing."""


@runtime_checkable
class ToolRole(Role, Protocol):
    """A role with diagnostic tools: fixed, bounded operations that change no setting."""

    async def run_tool(self, tool: str, arguments: Mapping[str, Any]) -> Mapping[str, object]:
        """Return a tool's JSON result. Raises ``InvalidInputError`` or ``OSError`` with the cause."""


@runtime_checkable
class ExplainingRole(Role, Protocol):
    """A role that takes part in "Explain a packet"."""

    def explain(self, trace: Trace) -> Mapping[str, object]:
        """Return JSON facts about a packet's path, for the app's functions in the portal. It must not block.

        The fact ``arrival_interface`` corrects the interface that was inferred for the packet.
        """


async def end_task(task: "asyncio.Task[None] | None") -> None:
    """Cancel what a role does beside its specs, and wait until it is over; ``None``: it never began."""
    if task is None:
        return
    caller = asyncio.current_task()
    assert caller is not None
    requests = caller.cancelling()
    task.cancel()
    with suppress(asyncio.CancelledError):
        await task
    if caller.cancelling() > requests:  # the caller was cancelled meanwhile, as when the agent stops
        raise asyncio.CancelledError
