"""Makes the walk's changes over REST or by files, and reads what the portal says of them."""

import json
import time

from tests.system.walk.document import IMPLIED, KEYS, document, file_between, keyed, without_defaults
from tests.system.walk.state import (
    BACKUP,
    BRANCHES,
    CHAINS,
    working,
)


class RefusedError(Exception):
    """The portal did not make a change."""


def until(limit_s, problems, pause_s=0.5):
    """Wait until there are no problems; return those that remain."""
    deadline = time.monotonic() + limit_s
    while (found := problems()) and time.monotonic() < deadline:
        time.sleep(pause_s)
    return found


class Portal:
    """Unlike the operator's own methods, these let the walk go on after a refusal."""

    def __init__(self, operator):
        self.operator, self.devices = operator, []

    def api(self, method, path, body=None):
        """Make a request, and wait for its job if it has one."""
        data = None if body is None else json.dumps(body).encode()
        status, headers, content = self.operator.browser.request(
            method, f"/api/v1/{path}", data, "application/json", "*"
        )
        assert status < 500, (method, path, status)
        if status >= 400:
            raise RefusedError(f"{method} {path}: {status} {content.decode()[:500]}")
        if status == 202 and (job := headers.get("location", "").partition("/api/v1/")[2]):
            self.operator.wait(lambda: self.api("GET", job)["state"] not in ("queued", "running"), job)
            if (row := self.api("GET", job))["state"] != "succeeded":
                raise RefusedError(f"{path}: {row['state']} {row['error']} {row.get('errors', '')}")
        return json.loads(content or "null")

    def rows(self, path, query="page_size=200"):
        return self.api("GET", f"{path}?{query}")["results"]

    def reservations(self):
        return self.api("POST", "interfaces/queries/wan.reservations/", {})["reservations"]

    def change_ids(self):
        return {row["id"] for row in self.rows("config/changes/", "page_size=4")}

    def write(self, section, old, new):
        """Create, change or delete one object over REST."""
        path = (section if "." in section else f"inventory.{section}").replace(".", "/").replace(
            "_", "-"
        ) + "/"
        path = path.replace("standby-gateways", "standbys")
        path = path.replace("inventory/block-lists", "block-lists").replace(
            "inventory/rule-groups", "rule-groups"
        )
        if not old:
            new = without_defaults(section, new)
        if section == "chains.chains":
            own = f"{path}{(old or new)['name']}/"
            if not new:
                if self.api("GET", own)["deployment"]:
                    self.api("POST", own + "remove/", {})
                return self.api("DELETE", own)
            self.api(
                *(("PUT", own) if old else ("POST", path)),
                {name: new[name] for name in new if name != "deployed"},
            )
            self.api("POST", own + "plan/", {})
            return self.api(
                "POST",
                f"chains/plans/{self.rows('chains/plans/', 'chain=' + new['name'])[0]['id']}/apply/",
                {},
            )
        if not old and section in IMPLIED:
            stored = (row for row in self.rows(path) if all(row[name] == new[name] for name in KEYS[section]))
            old = next(stored, None)
        if not old:
            return self.api("POST", path, new)
        path += next(
            f"{row['id']}/"
            for row in self.rows(path)
            if all(row[name] == old[name] for name in KEYS[section])
        )
        return (
            self.api("PATCH", path, {name: new[name] for name in new if new[name] != old.get(name)})
            if new
            else self.api("DELETE", path)
        )

    def release_standby(self, state):
        """A standby must leave before its settings can go."""
        for row in () if state["b2.standby"] else self.rows("wan/standbys/"):
            self.api("PATCH", f"wan/standbys/{row['id']}/", {"device": None})
            until(180, self.pending_devices)

    def by_rest(self, before, after):
        self.release_standby(after)
        old, new = keyed(document(before)), keyed(document(after))
        connected = {site for site in BRANCHES if not after[f"{site}.deleted"]}
        gone = [
            key for key in reversed(old) if key not in new and not (key[0] in IMPLIED and key[1] in connected)
        ]
        changed = [key for key in new if new[key] != old.get(key)]
        for key in sorted(
            gone + changed,
            key=lambda key: key in gone and key[0] in ("wan.public_addresses", "links", "wan.uplinks"),
        ):  # a link leaves its pair first, and a network its address
            if key[0] == "chains.chains":
                until(180, self.pending_devices)
            self.write(key[0], old.get(key), new.get(key))

    def by_file(self, before, state):
        """What runs at an attachment point must go before the file can remove it."""
        self.release_standby(state)
        for row in self.rows("slices/slices/"):
            if row["functions"] and not state[f"{row['name']}.attachment"]:
                self.write("slices.slices", row, None)
                until(
                    60,
                    lambda site=row["name"]: [
                        each
                        for each in self.rows("chains/chains/")
                        if each["attachment"] == site and each["name"][3:] not in CHAINS
                    ],
                )
        for row in self.rows("chains/chains/"):
            if row["name"][3:] in CHAINS and not state[row["name"].replace("-", ".")]:
                self.write("chains.chains", row, None)
        self.api("POST", "config/apply/?prune=true", file_between(before, state))

    def revert(self, numbers):
        """Revert changes, newest first. A reservation can return only after its network."""
        for number in numbers:
            try:
                self.api("POST", f"config/changes/{number}/revert/", {})
            except RefusedError:
                if number == numbers[-1]:
                    raise
                self.revert(numbers[numbers.index(number) + 1 :])
                self.revert([number])
                return

    def reserve(self, state, site):
        if wanted := state[f"{site}.reservation"]:
            links = [f"{site}-wan{n}" for n in state[f"{site}.uplinks"]]
            fields = {
                "pair": site,
                "links": links,
                "matches": [wanted],
                "up_bps": 400_000,
                "down_bps": 400_000,
                "priority": 50,
                "queue_ms": 500,
            }
            self.api("POST", "interfaces/actions/wan.reserve/", {"name": f"own-{site}", **fields})
        elif any(row["name"] == f"own-{site}" for row in self.reservations()):
            self.api("POST", "interfaces/actions/wan.release/", {"name": f"own-{site}"})

    def pending_devices(self):
        """Return the open work of one device. The last busy one is asked first, which saves most requests."""
        self.devices = self.devices or self.rows("inventory/devices/")
        for at, device in enumerate(self.devices):
            rows = self.api("GET", f"inventory/devices/{device['id']}/desired-states/")
            if rows := [row for row in rows if row["apply_state"] != "applied"]:
                self.devices.insert(0, self.devices.pop(at))
                return [
                    f"{device['name']} {row['role']} {row['apply_state']} {row['reason']}" for row in rows
                ]
        return []

    def pending(self, state):
        """Return what the portal does not show as done."""
        if found := self.pending_devices():
            return found
        found += [
            f"change {row['state']}"
            for row in self.rows("config/changes/", "page_size=1")
            if row["state"] == "applying"
        ]
        for row in self.rows("wan/links/"):
            name = row["name"]
            has_far_end = BACKUP in name or (2 if "spare" in name else 1) in working(state, "hq")
            works = has_far_end and int(name[-1]) in working(state, name[:2])
            if (row["state"] not in ("down", "unknown")) != works:
                found.append(f"link {name} {row['state']}")
        for row in self.rows("wan/uplink-status/"):
            works = int(row["interface"][-1]) in working(state, row["gateway"])
            if row["state"] not in ("up" if works else "down", "not checked"):
                found.append(f"uplink {row['gateway']}:{row['interface']} {row['state']}")
        for row in self.rows("chains/chains/"):
            if row["status"] != "live" or row["deployment"]["chain_version"] != row["version"]:
                found.append(f"chain {row['name']} {row['status']}")
        found += [
            f"slice {row['name']} {row['state']} {row['problem']}"
            for row in self.rows("slices/slices/")
            if row["state"] != "active"
        ]
        return found + [
            f"reservation {row['name']} {row['status']}"
            for row in self.reservations()
            if row["status"] != "applied"
        ]

    def explain(self, site, flow):
        packet = {
            "site": site,
            "device": site,
            "source": flow.source,
            "destination": flow.destination,
            "protocol": flow.protocol,
        }
        packet |= {"destination_port": flow.port} if flow.port else {}
        return self.api("POST", "interfaces/queries/inventory.explain_packet/", packet)["devices"][0]
