"""The etcd backend. A version is a key's ``mod_revision``, and each expiring write has a lease of its own."""

import math
import time
from base64 import b64decode, b64encode
from collections.abc import Generator, Mapping
from contextlib import closing
from typing import Any, Final

from nfvportal.sdk.store.contract import Entry, StoreUnavailableError, Update, VersionConflictError, Write
from nfvportal.sdk.store.etcd_gateway import Gateway

CONFIRM_S: Final = 1.0


class EtcdBackend:
    """See ``Backend``."""

    def __init__(self, fields: Mapping[str, Any]) -> None:
        self._gateway = Gateway(fields)

    def close(self) -> None:
        """Close the connections."""
        self._gateway.close()

    def get(self, key: str, timeout_s: float) -> Entry | None:
        """Read a key."""
        return _entries(self._range({"key": _encoded(key)}, timeout_s)).get(key)

    def items(self, prefix: str, timeout_s: float) -> dict[str, Entry]:
        """Read all keys under a prefix."""
        return _entries(self._range(_key_range(prefix), timeout_s))

    def write(self, write: Write, timeout_s: float) -> int:
        """Apply a write as one transaction."""
        deadline_s, key = time.monotonic() + timeout_s, {"key": _encoded(write.key)}
        operation = {"request_delete_range": key}
        if write.value is not None:
            put = {**key, "value": _encoded(write.value)}
            if write.ttl_s is not None:
                put["lease"] = self._gateway.call("lease/grant", {"TTL": math.ceil(write.ttl_s)}, deadline_s)[
                    "ID"
                ]
            operation = {"request_put": put}
        body: dict[str, Any] = {"success": [operation]}
        if write.if_version is not None:
            body["compare"] = [{**key, "target": "MOD", "mod_revision": str(write.if_version)}]
            body["failure"] = [{"request_range": key}]
        response = self._gateway.call("kv/txn", body, deadline_s, is_write=True)
        if not response.get("succeeded"):
            raise VersionConflictError(
                write.key, _entries(response["responses"][0]["response_range"]).get(write.key)
            )
        return _revision(response)

    def updates(self, prefix: str, timeout_s: float) -> Generator[Update, None, None]:
        """Read a prefix, and watch it from that revision.

        A silent stream proves nothing: its member may be cut off. So a quorum read checks it every second, which also
        ends the watch of a revoked client.
        """
        keys = _key_range(prefix)
        response = self._range(keys, timeout_s)
        known, revision = _entries(response), _revision(response)
        yield Update(dict(known), is_snapshot=True)
        request = {"create_request": {**keys, "start_revision": revision + 1}}
        checked_s, behind_at = time.monotonic(), None
        with closing(self._gateway.stream("watch", request, CONFIRM_S)) as stream:
            for messages in stream:
                if events := [event for message in messages for event in _events(message, after=revision)]:
                    revision = int(events[-1]["kv"]["mod_revision"])
                    update = Update(dict(map(_change, events)))
                    update.apply(known)
                    yield update
                if time.monotonic() - checked_s < CONFIRM_S:
                    continue
                if confirmed := self._unchanged_until(keys, revision, len(known), timeout_s):
                    revision = confirmed
                    yield Update({})
                elif behind_at == revision:
                    raise StoreUnavailableError("the watch fell behind the cluster")
                else:
                    behind_at = revision
                checked_s = time.monotonic()

    def _unchanged_until(
        self, keys: dict[str, str], revision: int, count: int, timeout_s: float
    ) -> int | None:
        """Return the cluster's revision if a range still has ``count`` keys, and none is newer than ``revision``."""
        latest = _revision(self._range({"key": keys["key"], "count_only": True}, timeout_s))
        if latest == revision:
            return revision
        if latest < revision:
            raise StoreUnavailableError("the cluster was restored to an earlier revision")
        newer = self._range(
            {**keys, "min_mod_revision": revision + 1, "keys_only": True, "limit": 1}, timeout_s
        )
        # etcd counts before it filters.
        return None if newer.get("kvs") or int(newer.get("count", 0)) != count else _revision(newer)

    def _range(self, request: Mapping[str, object], timeout_s: float) -> Any:
        return self._gateway.call("kv/range", request, time.monotonic() + timeout_s)


def _key_range(prefix: str) -> dict[str, str]:
    start = prefix.encode()  # UTF-8 has no byte 0xff, so the last one can be raised
    end = start[:-1] + bytes([start[-1] + 1]) if start else b"\0"
    return {"key": _encoded(prefix or "\0"), "range_end": b64encode(end).decode()}


def _events(message: Any, after: int) -> list[Any]:
    """Return the events after a revision. A member that is catching up may send older ones (etcd issue 20221)."""
    result = message.get("result")
    if result is None or result.get("canceled"):  # no leader, or compacted history
        raise StoreUnavailableError(f"the member ended the watch: {str(message)[:200]}")
    return [event for event in result.get("events", ()) if int(event["kv"]["mod_revision"]) > after]


def _change(event: Any) -> tuple[str, Entry | None]:
    key, entry = _item(event["kv"])
    return key, None if event.get("type") == "DELETE" else entry


def _entries(response: Any) -> dict[str, Entry]:
    return dict(map(_item, response.get("kvs", ())))


def _item(row: Any) -> tuple[str, Entry]:
    return _decoded(row["key"]), Entry(_decoded(row.get("value", "")), int(row["mod_revision"]))


def _revision(response: Any) -> int:
    return int(response["header"]["revision"])


def _encoded(text: str) -> str:
    return b64encode(text.encode()).decode()


def _decoded(text: str) -> str:
    return b64decode(text).decode(errors="backslashreplace")  # other etcd clients may write any bytes
