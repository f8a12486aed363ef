"""Runs diagnostic tools on gateways: checks who may, audits, and asks the agent in a worker."""

import base64
import re
from collections.abc import Mapping
from dataclasses import asdict
from typing import Any, Final

from django.core.exceptions import PermissionDenied
from django.db import transaction
from django.http import HttpRequest

from apps.wan.diagnostics.portal.tool_selectors import TOOLS, running_runs
from apps.wan.formats.tools import CAPTURE_PART_BYTES, LOOKUP_WITHIN_S, MAX_CAPTURE_BYTES, SPEED_TEST_S
from apps.wan.history.portal.models import ToolRun, ToolState
from apps.wan.pairs.portal.mapping import at_work
from apps.wan.pairs.portal.models import WanLink
from apps.wan.shared.portal.rows import MAX_BPS, MAX_COUNT, MAX_MS
from nfvportal.celery import app
from nfvportal.common import wire
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.records import read_record
from nfvportal.portal.accounts.access import has_role
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.fleet.southbound.sample_rows import Check, count, number, text
from nfvportal.portal.interfaces.contract import StateConflictError
from nfvportal.portal.inventory.agent_messages import NoAnswerError, Question
from nfvportal.portal.inventory.desired_states import device_announce
from nfvportal.portal.inventory.models import Device

ROLE: Final = "wan.gateway"
# Each run holds one of the three job workers.
MAX_RUNNING: Final = 2
START_S: Final = 15


def _list_of(check: Check) -> Check:
    return lambda value: isinstance(value, list) and len(value) <= 500 and all(map(check, value))


def _object_of(**checks: Check) -> Check:
    return lambda value: (
        isinstance(value, dict) and all(check(value.get(name)) for name, check in checks.items())
    )


def _is_flag(value: object) -> bool:
    return isinstance(value, bool)


_TEXT, _MS, _BPS = text(re.compile(".{0,500}")), number(0, MAX_MS), number(0, MAX_BPS)
# TABLE: what an agent may answer.
_RESULTS: Final = {
    "traceroute": _object_of(
        address=_TEXT, outcome=_TEXT, hops=_list_of(_object_of(address=_TEXT, rtts_ms=_list_of(_MS)))
    ),
    "dns": _object_of(servers=_list_of(_object_of(server=_TEXT, status=_TEXT, addresses=_list_of(_TEXT)))),
    "speed_server": _object_of(port=count(1, 65_535)),
    "speed": _object_of(download_bps=_BPS, upload_bps=_BPS, is_shaped=_is_flag),
    "log": _object_of(lines=_list_of(_TEXT)),
    "capture": _object_of(
        capture=_TEXT, size_bytes=count(0, MAX_CAPTURE_BYTES), packet_count=count(0, MAX_COUNT)
    ),
    "capture_part": _object_of(
        base64=text(re.compile("([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}[A-Za-z0-9+/=]=)?"))
    ),
}


@transaction.atomic
def tool_start(*, gateway: Device, tool: str, arguments: Mapping[str, Any], request: HttpRequest) -> ToolRun:
    """Start a tool on a gateway of one of the user's sites.

    Raises:
        PermissionDenied: the user's role is too low.
        InvalidInputError: names the argument.
        StateConflictError: too many tools are running.
    """
    if not has_role(request.user, (kind := TOOLS[tool]).minimum, by_site=True):
        raise PermissionDenied(f"this requires the role {kind.minimum.value}")
    given = dict(arguments)
    is_confirmed = given.pop("is_confirmed", False) is True
    if unknown := sorted(given.keys() - set(kind.arguments)):
        raise InvalidInputError(unknown[0][:64], f"is not an argument of {tool}")
    checked = asdict(read_record(kind.record, "", given)) if kind.record else {}
    if tool == "speed" and (link := _link(gateway, checked["link"]).link).monthly_gb and not is_confirmed:
        size_mb = (SPEED_TEST_S + 1) * (link.capacity_bps + (link.upload_bps or link.capacity_bps)) / 8e6
        raise InvalidInputError(
            "is_confirmed", f"{link.name} is metered, and the test uses about {size_mb:,.0f} MB. Confirm that"
        )
    list(Device.objects.select_for_update(no_key=True).filter(pk=gateway.pk).values("pk"))
    if running_runs().filter(gateway=gateway).exists():
        raise StateConflictError(f"a tool is running on {gateway}. Wait until it has finished")
    if running_runs().count() >= MAX_RUNNING:
        raise StateConflictError(f"{MAX_RUNNING} tools are running on other gateways. Try again in a moment")
    stored = {name: checked[name] for name in kind.arguments}
    run = ToolRun.objects.create(
        gateway=gateway, tool=tool, arguments=stored, created_by=request.user.get_username()
    )
    audit_record(
        actor=request.user,
        action=f"wan.tool_{tool}",
        subject=gateway.name,
        before=None,
        after=stored,
        request=request,
    )
    transaction.on_commit(lambda: app.send_task("wan.run_tool", args=[run.pk], queue="jobs"), robust=True)
    return run


def tool_run(run_id: int) -> None:
    """Ask the gateway, or the standby that has taken over, and store the result."""
    if (run := running_runs().filter(pk=run_id).select_related("gateway").first()) is None:
        return
    outcome: dict[str, Any]
    try:
        outcome = {"state": ToolState.DONE, **_outcome(run, at_work(run.gateway))}
    except (NoAnswerError, InvalidInputError) as error:
        outcome = {"state": ToolState.FAILED, "error": str(error)}
    ToolRun.objects.filter(pk=run_id).update(**outcome)
    device_announce(run.gateway_id)


def capture_download(*, run: ToolRun, request: HttpRequest) -> bytes:
    """Return a finished capture's file, and audit that."""
    audit_record(
        actor=request.user,
        action="wan.tool_download",
        subject=run.gateway.name,
        before=None,
        after={"run": run.pk},
        request=request,
    )
    return bytes(run.file or b"")


def _outcome(run: ToolRun, device: Device) -> dict[str, Any]:
    given = run.arguments
    if run.tool == "speed":
        server = _ask(at_work(_link(run.gateway, given["link"]).pair.gateway_b), "speed_server", given)
        return {
            "result": _ask(device, "speed", given | {"port": server["port"]}, 2 * SPEED_TEST_S + 2 * START_S)
        }
    if run.tool != "capture":
        return {"result": _ask(device, run.tool, given, 2 * LOOKUP_WITHIN_S * (run.tool != "log"))}
    result = _ask(device, "capture", given, given["duration_s"] + START_S)
    name = result.pop("capture")
    parts = (
        _ask(device, "capture_part", {"capture": name, "offset": offset}, START_S)["base64"]
        for offset in range(0, result["size_bytes"], CAPTURE_PART_BYTES)
    )
    return {"result": result, "file": b"".join(map(base64.b64decode, parts))}


def _ask(device: Device, tool: str, arguments: Mapping[str, Any], takes_s: int = 0) -> dict[str, Any]:
    result = Question(
        device, wire.RUN_TOOL, {"role": ROLE, "tool": tool, "arguments": arguments}, takes_s
    ).answer()
    if not _RESULTS[tool](result):
        raise NoAnswerError(f"The agent of {device.name} sent a malformed result.")
    return result


def _link(gateway: Device, name: str) -> WanLink:
    rows = WanLink.objects.select_related("link", "pair__gateway_b")
    if (row := rows.filter(pair__gateway_a=gateway, link__name=name).first()) is None:
        raise InvalidInputError("link", f"must be a link of the branch gateway {gateway}")
    return row
