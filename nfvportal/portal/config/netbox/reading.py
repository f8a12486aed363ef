"""Decides which requests an import makes, and collects their results."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any, Final

from nfvportal.portal.config.netbox import records
from nfvportal.portal.config.netbox.client import Client, NetBoxError
from nfvportal.portal.config.netbox.mapping import Scope

# Keeps the request line below Gunicorn's limit of 4,094 bytes.
DEVICES_PER_REQUEST: Final = 100
Progress = Callable[[float, str], None]


def snapshot_read(client: Client, scope: Scope, progress: Progress) -> records.Snapshot:
    """Read the objects of a scope. ``progress`` receives a ratio and what is being read.

    Raises:
        NetBoxError: a request failed, or an object lacks a field.
    """
    progress(0, "sites and devices")
    sites = _read(client, "dcim/sites", records.Site, slug=scope.sites)
    filters = {"tag": scope.tags, "site": scope.sites, "tenant": scope.tenants}
    # Before NetBox 4.0, which can select fields, rendering the config contexts dominates the response time.
    devices = _read(client, "dcim/devices", records.Device, exclude="config_context", **filters)
    chosen = [device for device in devices if not scope.excludes(device)]
    interfaces: dict[int, records.Interface] = {}
    addresses: dict[int, records.Address] = {}
    for start in range(0, len(chosen), DEVICES_PER_REQUEST):
        progress(0.1 + 0.6 * start / len(chosen), f"interfaces, {start} of {len(chosen)} devices")
        ids = [device.id for device in chosen[start : start + DEVICES_PER_REQUEST]]
        # For a virtual chassis, NetBox may also return the objects of the other members.
        interfaces |= {
            row.id: row for row in _read(client, "dcim/interfaces", records.Interface, device_id=ids)
        }
        addresses |= {
            row.id: row for row in _read(client, "ipam/ip-addresses", records.Address, device_id=ids)
        }
    progress(0.7, "circuits")
    circuits = _read(client, "circuits/circuits", records.Circuit)
    ends = _read(client, "circuits/circuit-terminations", records.Termination)
    progress(0.9, "cable paths")
    site_ids = {None, *(device.site_id for device in chosen)}
    ends = [_traced(client, end) if end.is_patched and end.site_id in site_ids else end for end in ends]
    return records.Snapshot(sites, devices, [*interfaces.values()], [*addresses.values()], circuits, ends)


def _read(client: Client, endpoint: str, record: Any, **query: str | Sequence[str | int]) -> list[Any]:
    return [
        _parsed(f"{endpoint}/{row['id']}", record.of, row)
        for row in client.rows(endpoint, {**query, "fields": record.FIELDS})
    ]


def _traced(client: Client, end: records.Termination) -> records.Termination:
    endpoint = f"circuits/circuit-terminations/{end.id}/paths"
    found = _parsed(endpoint, records.interfaces_behind, end.id, client.get(endpoint, {}))
    return replace(end, interface_ids=found)


def _parsed(endpoint: str, parse: Callable[..., Any], *arguments: Any) -> Any:
    try:
        return parse(*arguments)
    except (LookupError, TypeError, ValueError, AttributeError, OverflowError) as error:
        cause = (
            f"lacks the field {error}" if isinstance(error, KeyError) else "has a field of an unexpected type"
        )
        raise NetBoxError(f"{endpoint} {cause}; the import needs NetBox 3.7 or 4.x") from error
