"""Runs the queries that NFs on a server use as local views. The results travel in the server's spec."""

import json
import logging
import time
from collections.abc import Collection, Mapping
from functools import cache
from typing import Any, Final

from django.core.serializers.json import DjangoJSONEncoder
from django.db import transaction

from apps.chains.models import NfType, ServerReport
from apps.chains.specs import SERVER_ROLE
from nfvportal.common.checks import list_of, object_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins import UserRole
from nfvportal.portal.interfaces.catalogue import query_named
from nfvportal.portal.interfaces.contract import Caller, NotProvidedError, StateConflictError
from nfvportal.portal.interfaces.services import query_run
from nfvportal.portal.inventory.desired_states import devices_mark
from nfvportal.portal.inventory.models import DesiredState

logger = logging.getLogger(__name__)
REFRESH_S: Final = 2.0
# An unchanged value is sent again after this time, so that an NF can tell a quiet portal from an absent one.
CONFIRM_S: Final = 30.0
# Per server:
VIEWS_MAX, OUTPUT_BYTES_MAX = 256, 512 * 1024

Views = dict[str, dict[str, dict[str, Any]]]


def views_refresh(*, device_id: int, wanted: Mapping[str, Collection[str]]) -> None:
    """Update a server's views. A query that fails keeps its last value, and gains an error.

    Args:
        wanted: NF instance -> JSON texts of ``[query, arguments]``.
    """
    report, _ = ServerReport.objects.defer("types").get_or_create(device_id=device_id)
    now_s = time.time()
    if abs(now_s - report.views_at_s) < REFRESH_S:
        return
    before: Views = report.views
    views: Views = {instance: {} for instance in wanted}
    allowed, run, size = _allowed_queries(device_id), cache(_run), 0
    for number, (instance, key) in enumerate((one, key) for one in wanted for key in wanted[one]):
        if number >= VIEWS_MAX:
            views[instance][key] = {"error": f"a server has at most {VIEWS_MAX} views"}
            continue
        old = before.get(instance, {}).get(key, {})
        row = {**old, **run(key, allowed.get(instance, frozenset()))}
        if not row["error"] and (row != old or now_s // CONFIRM_S != old["at_s"] // CONFIRM_S):
            row["at_s"] = now_s
        if size + len(json.dumps(row)) > OUTPUT_BYTES_MAX:
            row = {"error": f"a server's views hold at most {OUTPUT_BYTES_MAX} bytes"}
        size += len(json.dumps(row))
        views[instance][key] = row
    with transaction.atomic():
        report.views, report.views_at_s = views, now_s
        report.save(update_fields=["views", "views_at_s"])
        if views != before:
            devices_mark([device_id])


def _allowed_queries(device_id: int) -> dict[str, frozenset[str]]:
    """Return the queries that each instance deployed on a server has declared."""
    state = DesiredState.objects.filter(device_id=device_id, role=SERVER_ROLE).first()
    nfs = state.spec["nfs"] if state and state.spec else []
    types = NfType.objects.filter(implementation__in=[nf["type"] for nf in nfs])
    queries = {row.implementation: frozenset(row.declared.get("queries", ())) for row in types}
    return {nf["instance"]: queries.get(nf["type"], frozenset()) for nf in nfs}


def _run(key: str, allowed: frozenset[str]) -> dict[str, Any]:
    try:
        name, arguments = list_of("view", json.loads(key), 2, 2)
        if str(name) not in allowed:
            raise InvalidInputError("", "the NF type does not declare this query")
        if query_named(name).minimum != UserRole.VIEWER:
            raise InvalidInputError("", "NFs may use only queries that viewers may use")
        output = query_run(name, object_of("arguments", arguments), Caller.system("chains"))
        return {"value": json.loads(json.dumps(output, cls=DjangoJSONEncoder, allow_nan=False)), "error": ""}
    except (ValueError, NotProvidedError, StateConflictError) as error:
        return {"error": "".join(filter(str.isprintable, str(error)[:300]))}
    except Exception:  # another app's fault must not stop this server's telemetry
        logger.exception("the view %s failed", key)
        return {"error": "the query failed; see the portal's log"}
