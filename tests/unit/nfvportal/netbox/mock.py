"""A mock of NetBox's REST API on loopback, with the fields of version 3.7 or of 4.2 and later."""

import json
import threading
from collections import defaultdict
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

V1_TOKEN = "0123456789abcdef0123456789abcdef01234567"
V2_TOKEN = "nbt_Ab3dEf6hIj9k.0123456789AbCdEfGhIj0123456789KlMnOpQrSt"
# What NetBox calls itself behind a proxy that passes neither the scheme nor the host.
WRONG_URL = "http://127.0.0.1:9"


def choice(value):
    return value and {"value": value, "label": value.title()}


class NetBox:
    """``answer`` may return ``(status, headers, body)`` in place of the response to an endpoint and query."""

    def __init__(self, *, is_old=False, tls=None):
        self.is_old, self.max_page_size, self.base_path = is_old, 1000, ""
        self.tables, self.paths, self.requests = defaultdict(list), {}, []
        self.answer = lambda endpoint, query: None
        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self._server.netbox = self
        if tls:
            self._server.socket = tls.wrap_socket(self._server.socket, server_side=True)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self._server.server_port}"

    def __enter__(self):
        threading.Thread(target=self._server.serve_forever, args=[0.005], daemon=True).start()
        return self

    def __exit__(self, *_):
        self._server.shutdown()
        self._server.server_close()

    def add(self, endpoint, **fields):
        rows = self.tables[endpoint]
        pk = rows[-1]["id"] + 1 if rows else 1
        rows.append({"id": pk, "url": f"{WRONG_URL}/api/{endpoint}/{pk}/", **fields})
        return rows[-1]

    def site(self, slug, name=None, latitude=None, longitude=None):
        return self.add("dcim/sites", slug=slug, name=name or slug, latitude=latitude, longitude=longitude)

    def device(self, site, name, role="router", status="active", tags=(), tenant=None):
        fields = dict.fromkeys(["role", "device_role"] if self.is_old else ["role"], {"slug": role})  # noqa: RUF024
        tags, tenant = [{"slug": tag} for tag in tags], tenant and {"slug": tenant}
        return self.add(
            "dcim/devices", name=name, site=site, status=choice(status), tags=tags, tenant=tenant, **fields
        )

    def interface(self, device, name, *addresses, mac=None, enabled=True):
        fields = {} if self.is_old else {"primary_mac_address": mac and {"id": 1, "mac_address": mac}}
        row = self.add(
            "dcim/interfaces", device=device, name=name, enabled=enabled, mac_address=mac, **fields
        )
        for address in addresses:
            self.address(row, address)
        return row

    def address(self, interface, address, status="active", role=None):
        return self.add(
            "ipam/ip-addresses",
            address=address,
            status=choice(status),
            role=choice(role),
            assigned_object_type="dcim.interface",
            assigned_object_id=interface["id"],
            assigned_object=interface,
        )

    def circuit(self, cid, *ends, commit_rate=None, status="active", provider="Telco"):
        provider = {"name": provider, "slug": provider.lower()}
        row = self.add(
            "circuits/circuits", cid=cid, provider=provider, status=choice(status), commit_rate=commit_rate
        )
        for side, interface in zip("AZ", ends, strict=False):
            self.termination(row, side, interface["device"]["site"], [interface])
        return row

    def termination(
        self, circuit, side, site, peers=(), peer_type="dcim.interface", port=None, upstream=None
    ):
        """Without a site, it ends at a provider network."""
        if self.is_old:
            place = {"site": site, "provider_network": None if site else {"id": 1}}
        else:
            kind = "dcim.site" if site else "circuits.providernetwork"
            place = {"termination_type": kind, "termination_id": site["id"] if site else 1}
        return self.add(
            "circuits/circuit-terminations",
            circuit=circuit,
            term_side=side,
            port_speed=port,
            upstream_speed=upstream,
            link_peers=list(peers),
            link_peers_type=peer_type if peers else None,
            **place,
        )

    def respond(self, target, authorization):
        parts = urlsplit(target)
        if not parts.path.startswith(f"{self.base_path}/api/"):
            return 404, {}, b"<html>Page not found</html>"
        endpoint, query = parts.path.removeprefix(f"{self.base_path}/api/").strip("/"), parse_qs(parts.query)
        self.requests.append((endpoint, query))
        if special := self.answer(endpoint, query):
            return special
        if authorization not in (f"Token {V1_TOKEN}", *(() if self.is_old else [f"Bearer {V2_TOKEN}"])):
            return 403, {}, {"detail": "Invalid token"}
        if endpoint.endswith("/paths"):
            return 200, {}, self.paths.get(int(endpoint.split("/")[-2]), [])
        if unknown := set(query.get("site", ())) - {site["slug"] for site in self.tables["dcim/sites"]}:
            return 400, {}, {"site": [f"{unknown.pop()} is not a choice."]}
        rows = [row for row in self.tables[endpoint] if matches(row, query)]
        if query.get("ordering") != ["id"]:
            rows.reverse()
        start = int(query.get("offset", [0])[0])
        end = start + min(int(query.get("limit", [50])[0]), self.max_page_size)
        page = rows[start:end]
        if "fields" in query and not self.is_old:
            page = [
                {name: row[name] for name in query["fields"][0].split(",") if name in row} for row in page
            ]
        following = f"{WRONG_URL}/api/{endpoint}/?offset={end}" if end < len(rows) else None
        return 200, {}, {"count": len(rows), "next": following, "previous": None, "results": page}


def matches(row, query):
    values = {
        "slug": lambda: row["slug"],
        "site": lambda: row["site"]["slug"],
        "tenant": lambda: (row["tenant"] or {}).get("slug"),
        "device_id": lambda: str(row.get("assigned_object", row)["device"]["id"]),
    }
    has_tags = set(query.get("tag", ())) <= {tag["slug"] for tag in row.get("tags", ())}
    return has_tags and all(value() in query[name] for name, value in values.items() if name in query)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        status, headers, body = self.server.netbox.respond(self.path, self.headers["Authorization"])
        body = body if isinstance(body, bytes) else json.dumps(body).encode()
        self.send_response(status)
        for name, value in {"Content-Length": len(body), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


def two_sites(netbox):
    """Add two gateways with a circuit between them, and a PDU; return the gateways' interfaces."""
    berlin, porto = netbox.site("berlin", "Berlin <DC>", 52.52, 13.405), netbox.site("Porto", "Porto office")
    hub = netbox.interface(netbox.device(berlin, "Berlin GW"), "wan0", "198.51.100.1/30", "2001:db8::1/64")
    branch = netbox.interface(
        netbox.device(porto, "porto-gw"), "wan0", "198.51.100.2/30", mac="02:00:5E:10:00:0A"
    )
    netbox.device(porto, "<b>PDU</b>", role="pdu")
    netbox.circuit("DE/4711", branch, hub, commit_rate=50_000)
    return hub, branch
