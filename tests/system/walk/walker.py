"""Takes steps. When the portal says that a step is applied, these are checked:

reach     who answers each flow, and which address it sees, is what the model says
leak      UDP that is denied before and after the step did not arrive during it
explain   "Explain a packet" agrees with six of the real packets; a step's "explain": "b1a>" narrows the choice
open      open TCP connections that the step does not concern go on, and those that it denies do not
history   at home, the gateways' kernels and processes are as at the start
dhcp      each host gets its reserved address
quiet     no HTTP 500 or traceback; at home, no alarm whose condition still holds
"""

import contextlib
import itertools
import json
import random
import re
import signal
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from tests.bed.laptops import Laptop
from tests.bed.network import ip, nft, socket_of
from tests.support.lan_clients import dhcp_lease
from tests.support.waiting import PATIENCE_S
from tests.system.walk.document import KEYS, document
from tests.system.walk.machines import follow, plug, sh, snapshot
from tests.system.walk.model import Model
from tests.system.walk.portal import RefusedError, until
from tests.system.walk.state import (
    BRANCHES,
    CHAINS,
    DELEGATIONS,
    FIRST,
    FOR_HOST,
    HOSTS,
    HQ,
    HQ_LINES,
    HTTP,
    LAB_HOST,
    LAPTOP,
    PEER,
    SITES,
    STANDBY,
    TRANSLATED,
    WEB,
    WEB_6,
    address,
    asks_for_prefixes,
    is_valid,
    laptop_endpoint,
    mac_of,
    network,
    plugged,
    working,
)
from tests.system.walk.steps import REFUSED, SPARES, has_spare

GUARDED = "b1"  # its agent runs as under systemd
# How long traffic may differ from the model after "applied": the other gateway and the providers' probes follow.
SETTLE_S = 30
REPAIR_ALARM_S = 1200
# The settings that end the open connections which they deny.
TIGHTENING = (
    "internet",
    "classes",
    "rules",
    "b",
    "connects",
    "block",
    "attachment",
    "skips",
    "deleted",
    *CHAINS,
)
NOT_REVERTED = ("peer", "standby", "attachment", "skips", "cut", "reservation", *CHAINS)
ELECTION_S = 3  # the gateways exchange their keys, and VRRP listens for 0.7 s


def mismatch(outcome, error, server, seen_as):
    if outcome.server is None:
        return f"passes to {server or 'its server'}{' one way' * bool(error)}" if server or not error else ""
    if error:
        return f"fails ({error}{', but arrives' * bool(server)})"
    is_right = server is None or (server == outcome.server and seen_as in (outcome.seen_as or [seen_as]))
    return "" if is_right else f"reaches {server} as {seen_as}"


class Walk:
    limit_s = 2 * PATIENCE_S

    def __init__(self, bed, portal, traffic):
        self.bed, self.portal, self.traffic = bed, portal, traffic
        self.state, self.outcomes, self.counts = dict(FIRST), {}, Counter()
        self.undo = {}  # setting -> its former value, and the portal's changes that replaced it
        self.wrong, self.left = {}, set()  # already reported, and not waited for again
        self.disturbed = []  # which gateway had to repair its kernel's state, and when
        self.sampler, self.read, self.first = random.Random(0), Counter(), None
        self.laptop, self.file = Laptop(bed, LAPTOP, 5), ""
        for machine in (LAPTOP, PEER):
            sh(machine, "sysctl -qw net.ipv4.ping_group_range='0 0'")

    def connect_laptop(self):
        """Give the laptop a file if it needs one, and lead it to a line that works."""
        if endpoint := laptop_endpoint(self.state):
            if not self.portal.rows("wan/remote-devices/"):
                device = {"gateway": "b1", "owner": "admin", "name": "laptop"}
                self.file = self.portal.api("POST", "wan/remote-devices/", device)["file"]
                until(self.limit_s, self.portal.pending_devices)
            self.laptop.connect(self.file.replace("laptop.test", endpoint))

    def fault(self, kind, site):
        if kind in ("flush", "flap"):
            self.disturbed.append((site, time.monotonic()))
        if kind == "flush":
            tables = set(sh(site, "nft list tables; nft flush ruleset").splitlines())
            until(20, lambda: tables - set(sh(site, "nft list tables").splitlines()))
        elif kind == "flap":
            sh(site, f"ip link set wan{working(self.state, site)[0]} down; sleep 3")
            plug(site, working(self.state, site)[0])
        else:
            log = self.bed.stop_agent(site, signal.SIGKILL if kind == "kill" else signal.SIGTERM)()
            until(self.limit_s, lambda: "connected to the portal" not in log.read_text())

    def takeover(self, site):
        """Let the standby carry the site, and then its first gateway again; return what was wrong meanwhile."""
        self._hand_over(site, STANDBY)
        found = self.check_reach(Model(self.state).on_standby())
        self._hand_over(STANDBY, site)
        return found

    def _wait_elected(self):
        """Wait out the first election. Until then the first gateway is shown as active, and either may win."""
        until(self.limit_s, lambda: self.portal.pending(self.state), 1)
        time.sleep(ELECTION_S)

    def _hand_over(self, old, new):
        operator = self.bed.operator
        if operator.wait_standing_by("b2", "b2") == old:
            ip("net", f"link set {old}-vrrp down")
            operator.wait(lambda: operator.row("wan/standbys", {})["active"] == new, f"{new} is active")
            ip("net", f"link set {old}-vrrp up")

    def failover(self, site):
        """Part a branch from its headquarters for a while; return what was wrong meanwhile."""
        hook = "type filter hook forward priority 0"
        nft("net", f'table ip lost {{ chain lost {{ {hook}; iifname "{site}-*" oifname "hq-*" drop; }}; }}')
        found = self.check_reach(Model(self.state).on_backup(site))
        nft("net", "delete table ip lost")
        return found

    def change(self, step, after):
        portal, before, earlier = self.portal, self.state, self.portal.change_ids()
        keys = [key for key in FIRST if before[key] != after[key]]
        for site in SITES:
            for n in set(plugged(after, site)) - set(plugged(before, site)):
                plug(site, n)
        for site in BRANCHES if "home" in step else ():
            portal.reserve(after, site)
        if "revert" in step:
            portal.revert(self.undo.pop(step["revert"])[1])
        elif "home" in step or step.get("by") == "file":
            portal.by_file(before, after)
        else:
            portal.by_rest(before, after)
        self.undo = {key: each for key, each in self.undo.items() if key not in keys and "home" not in step}
        if any(key[3:] == "deleted" for key in keys):
            self.undo.clear()
        elif len(keys) == 1 and keys[0][3:] not in NOT_REVERTED:
            self.undo[keys[0]] = before[keys[0]], sorted(portal.change_ids() - earlier, reverse=True)
        if asks_for_prefixes(after) and not asks_for_prefixes(before):
            follow(before, before := after | {"b1.cut": None})
            until(
                self.limit_s,
                lambda: DELEGATIONS[1] not in str(portal.api("GET", "wan/lan-status/?gateway=b1")),
            )
        follow(None if "home" in step else before, after)
        for site in BRANCHES:
            if {f"{site}.uplinks", f"{site}.reservation"} & set(keys):
                portal.reserve(after, site)
            if f"{site}.uplinks" in keys and after[f"{site}.slice"]:  # as docs/slices/limits.md asks
                until(30, lambda: portal.pending(after))
                number = next(row["id"] for row in portal.rows("slices/slices/") if row["name"] == site)
                portal.api("POST", f"slices/slices/{number}/replan/", {})

    def check_reach(self, outcomes):
        """Try all flows, and those that differ again. Return the new differences that last."""
        flows, limit_s, wrong, deadline = list(outcomes), 1.2, {}, time.monotonic() + SETTLE_S
        self.counts["flows"] += len(flows)
        while flows and time.monotonic() < deadline:
            wrong |= {
                flow: mismatch(outcomes[flow], *seen)
                for flow, seen in self.traffic.each(self.traffic.probe, flows, limit_s).items()
            }
            flows, limit_s = [flow for flow in flows if wrong[flow] and flow not in self.wrong], 3
            time.sleep(bool(flows))
        self.wrong = {flow: words for flow, words in wrong.items() if words}
        return [f"{flow} {wrong[flow]}" for flow in flows]

    def check_explain(self, earlier, wanted):
        def disagreement(flow):
            outcome = self.outcomes[flow]
            sites = outcome.gateways[:1] if flow.client == "web" else outcome.gateways
            said = []
            for site in sites:
                answer = self.portal.explain(site, Model(self.state).translated(flow) if said else flow)
                said.append(answer["verdict"])
                if outcome.server and (
                    drops := [each for each in answer["reply_steps"] if each["verdict"] == "drop"]
                ):
                    return f"{flow} is answered, but {site}: {drops[0]['message']}"
                is_dropped = any(each["verdict"] == "drop" for each in answer["steps"])
                if said[-1] in ("dropped", "unknown") or (is_dropped and not outcome.server):
                    break
            agrees = "dropped" not in said if outcome.server else {"dropped", "depends"} & set(said)
            last = answer["error"] or answer["steps"][-1]["message"]
            return (
                ""
                if agrees and "unknown" not in said
                else f"{flow} reaches {outcome.server}, but {said}: {last}"
            )

        flows = [
            flow
            for flow, outcome in self.outcomes.items()
            if outcome.gateways and flow not in self.wrong and wanted in str(flow)
        ]
        self.sampler.shuffle(flows)
        sample = list(
            dict.fromkeys([flow for flow in flows if earlier.get(flow) != self.outcomes[flow]][:3] + flows)
        )[:6]
        self.counts["explained"] += len(sample)
        with ThreadPoolExecutor(2) as pool:
            doubtful = list(itertools.compress(sample, pool.map(disagreement, sample)))
        now = self.traffic.each(self.traffic.probe, doubtful, 3)
        return [
            f"{words} {mismatch(self.outcomes[flow], *now[flow])}"
            for flow in doubtful
            if (words := disagreement(flow))
        ]

    def may_end(self, flow, step, before, earlier):
        """Whether a step concerns a connection that is allowed before and after it."""
        changed = {key for key in FIRST if before[key] != self.state[key]} | {
            f"{step.get('at')}.{step.get('fault')}"
        }
        sites = {flow.client[:2], earlier[flow].server[:2], *earlier[flow].gateways}
        if before.get(f"{flow.client[:2]}.internet") == "headquarters" and flow.port > 9000:
            sites.add("hq")
        names = {key[3:] for key in changed if key[:2] in sites or flow.destination in HQ_LINES.values()}
        if len(step.get("set", ())) > 2:
            return True  # the chains and networks of a large file change one after the other
        if names & {*SPARES, "standby"} or ("deleted" in names and flow.destination != WEB):
            return True
        if "hq.internet" in changed and flow.destination == WEB:
            return True  # the headquarters may choose another line
        if flow.client == LAPTOP and "r" in names:
            return True
        if PEER in (flow.client, earlier[flow].server):
            return "b1.flush" in changed
        if "b1.a" in changed and flow.destination in (LAB_HOST, FOR_HOST):
            return True
        if "flush" in names:
            return True  # packets go astray until the repair
        if flow.port == TRANSLATED and names & {"nat", "attachment"}:
            return True
        if flow.source == WEB_6:
            return bool(names & {"flap", "cut", "uplinks"})
        if flow.destination != WEB_6 and flow.destination.startswith(("10.", "fd00:", "2001:")):
            return False
        if flow.destination == WEB and earlier[flow].seen_as == self.outcomes[flow].seen_as == (HQ,):
            return "hq.flap" in changed or bool(
                self.can_avoid_headquarters(flow.client[:2]) and names & {"flap", "cut", "kill"}
            )
        moves = {"flap", "cut", "uplinks", "exit"} | (
            {"internet", "classes"} if not earlier[flow].seen_as else set()
        )
        return earlier[flow][:2] != self.outcomes[flow][:2] or bool(
            names & {*moves, f"forward{flow.port % 10}" * (flow.port > 9000)}
        )

    def check_open(self, step, before, earlier):
        traffic = self.traffic
        known = [flow for flow in traffic.open if flow in self.outcomes and flow not in self.wrong]
        kept = [
            flow
            for flow in known
            if self.outcomes[flow].server and not self.may_end(flow, step, before, earlier)
        ]
        is_tightened = any(before[key] != self.state[key] for key in FIRST if key[3:] in TIGHTENING)
        denied = [flow for flow in known if is_tightened and not self.outcomes[flow].server]
        self.counts["open connections"] += len(kept) + len(denied)
        errors = traffic.each(traffic.use, kept, 20)
        found = [
            f"{flow} {'hangs' if error == 'TimeoutError' else 'ended'}"
            for flow, error in errors.items()
            if error
        ]
        found += [
            f"{flow} is denied, but goes on"
            for flow, error in traffic.each(traffic.use, denied, 1).items()
            if not error
        ]
        traffic.each(traffic.close, [flow for flow in traffic.open if errors.get(flow) != ""])
        return found

    def open_connections(self):
        wanted = [
            flow
            for flow, outcome in self.outcomes.items()
            if outcome.server and flow.protocol == "tcp" and not flow.kind and flow.client != "net"
        ]
        self.traffic.each(
            self.traffic.probe,
            [flow for flow in wanted if flow not in self.traffic.open and flow not in self.wrong],
            3,
            True,
        )

    def check_history(self):
        while self.first is None:
            earlier = snapshot()
            time.sleep(3)
            self.first = earlier if earlier == snapshot() else None
        first = self.first

        def differences():
            now = snapshot()
            lines = [f"+{line}" for line in now - first] + [f"-{line}" for line in first - now]
            tables = tuple(line + " " for line in lines if line.endswith("{"))  # stand for their contents
            return [line for line in lines if not line.startswith(tables) and line not in self.left]

        if found := until(self.limit_s, differences, 3):  # reported once
            self.left |= set(found)
        return found

    def check_dhcp(self):
        def lease_of(host):
            lease = dhcp_lease(socket_of(host, "udp", port=None), mac_of(host), timeout_s=2)
            return lease and lease.address

        hosts = [host for host in HOSTS if network(self.state, host)]
        return until(
            SETTLE_S, lambda: [host for host in hosts if lease_of(host) != address(self.state, host)]
        )

    def unexpected_alarms(self):
        """docs/wan/troubleshoot.md: repairs that recur open an alarm."""
        recent = Counter(site for site, at_s in self.disturbed if time.monotonic() - at_s < REPAIR_ALARM_S)
        return [
            f"{row['title']}: {row['message']}"
            for row in self.portal.rows("alarms/", "state=open")
            if row["is_active"] and not (row["kind"] == "wan.repeated_repair" and recent[row["subject"]] > 1)
        ]

    def new_tracebacks(self):
        found, portal = [], self.bed.portal
        for path in (*portal.folder.glob("*.out"), *portal.paths.logs.glob("*.log")):
            text = path.read_bytes()
            fresh, self.read[path] = text[self.read[path] :].decode(errors="replace"), len(text)
            found += [
                f"{path.name}: {each[-900:]}"
                for each in re.findall(r"Traceback \(most.*\n(?:\s.*\n)*.*", fresh)
            ]
        return found

    def must_stay_denied(self, step, values, outcomes):
        """Return some UDP flows that no moment of a step may pass."""
        fails_open = (self.state.get(f"{step.get('at')}.attachment") or {}).get("on_failure") == "open"
        is_unguarded = step.get("fault") == "flush" and step["at"] != GUARDED
        if len(values) > 2 or "home" in step or is_unguarded or fails_open:
            return []
        denied = [
            flow
            for flow in outcomes
            if flow.protocol == "udp" and not flow.kind and flow in self.outcomes and flow not in self.wrong
            if not outcomes[flow].server and not self.outcomes[flow].server
            if not (
                "fault" in step and flow.destination == WEB and self.can_avoid_headquarters(flow.client[:2])
            )
        ]
        return self.sampler.sample(denied, min(len(denied), 24))

    def can_avoid_headquarters(self, site):
        return self.state[f"{site}.fallback"] or self.state[f"{site}.backup"]

    def try_refused(self, name, site):
        section, fields = REFUSED[name]
        row = next(each for each in document(self.state)[section] if each[KEYS[section][0]] == site)
        with contextlib.suppress(RefusedError):
            self.portal.write(section, row, row | fields)
            return [f"{section} accepts {fields}"]
        return []

    def values_of(self, step):
        return {step["revert"]: self.undo[step["revert"]][0]} if "revert" in step else step.get("set", {})

    def can_take(self, step):
        """Whether a step is possible, which it may not be without those before it."""
        if "revert" in step and step["revert"] not in self.undo:
            return False
        if step.get("fault") in SPARES:
            return has_spare(self.state, step["at"], step["fault"])
        return is_valid(self.state | self.values_of(step)) and (
            "refuse" not in step or self.state[f"{step['at']}.attachment"]
        )

    def take(self, step):
        """Return what is wrong after a step, by check."""
        began, before, earlier, found = time.monotonic(), self.state, self.outcomes, {}
        values = self.values_of(step)
        after = before | (FIRST if "home" in step else values)
        outcomes = Model(after).outcomes()
        self.traffic.keep_only(() if "home" in step else outcomes)
        talking = [flow for flow in self.traffic.open if flow.port == HTTP]
        with self.traffic.meanwhile(talking, self.must_stay_denied(step, values, outcomes)) as leaks:
            try:
                if step.get("fault") in SPARES:
                    found["spare"] = getattr(self, step["fault"])(step["at"])
                elif "fault" in step:
                    self.fault(step["fault"], step["at"])
                elif "refuse" in step:
                    found["refusal"] = self.try_refused(step["refuse"], step["at"])
                else:
                    self.change(step, after)
                self.state, self.outcomes = after, outcomes
            except RefusedError as refusal:
                if "home" in step:
                    raise
                print(f"refused, and taken back: {refusal}")
                self.counts["refused"] += 1
                self.undo.clear()
                self.portal.by_file(before, before)
                follow(after, before)
            if self.state["b2.standby"]:  # the model knows only the first gateway's public addresses
                if not before["b2.standby"]:
                    self._wait_elected()
                self._hand_over(STANDBY, "b2")
            found["applied"] = until(self.limit_s, lambda: self.portal.pending(self.state), 1)
        self.connect_laptop()
        applied_s = time.monotonic() - began
        found["leak"] = sorted(map(str, leaks))
        self.traffic.each(self.traffic.push, self.traffic.accepted)
        found["reach"] = self.check_reach(self.outcomes)
        found["explain"] = self.check_explain(earlier, step.get("explain", "")) if "home" not in step else []
        found["open"] = self.check_open(step, before, earlier)
        found["dhcp"] = self.check_dhcp()
        found["history"] = self.check_history() if "home" in step else []
        found["quiet"] = self.new_tracebacks() + (
            until(self.limit_s, self.unexpected_alarms, 2) if "home" in step else []
        )
        self.open_connections()
        found = {check: lines[:12] for check, lines in found.items() if lines}
        self.counts["steps"] += 1
        print(
            json.dumps(step),
            f"({applied_s:.0f} s, {time.monotonic() - began:.0f} s)",
            found or "ok",
            flush=True,
        )
        return found
