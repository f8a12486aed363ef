"""Suite ``fleet``: a portal with connected branches and ten open dashboards, at rest and in large outages."""

import json
import statistics
import threading
import time
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import psutil

from apps.wan.history.agent.links import AROUND_INCIDENT_S
from nfvportal.server.bench.rows import Row
from tests import CHECKOUT
from tests.benchmarks.fleet.bed import LARGE_FROM, LARGE_SAMPLE_S, LATE_SUMMARIES, fleet_bed, lan_of
from tests.benchmarks.fleet.storage import month_enter, storage_rows
from tests.benchmarks.fleet.traffic import traffic_rows
from tests.unit.compatibility.history import release_extract

QUICK_SIZE, DASHBOARDS = 20, 10
STEADY_S = 300  # usage is summarised this often
STARVED_S, WITHIN_S = 120, 420
# A start counts as an incident, and the gateways report their hosts for the first time.
SETTLE_S = max(AROUND_INCIDENT_S, STEADY_S)
RELEASE = "9164936d"
PAGES = (
    *("/", "/sites/", "/sites/1/", "/devices/", "/devices/1/", "/alarms/", "/events/", "/search/?q=b1"),
    *("/wan/pairs/", "/wan/report/", "/api/v1/wan/site-pairs/", "/metrics"),
    "/wan/lan-hosts/",
    *(
        f"/sites/{site}/{tab}/"
        for site in (1, 2)
        for tab in ("wan", "lan", "security", "traffic", "devices", "tools")
    ),
    "/sites/2/",
)


def times_until(began_s, **conditions):
    """Return after how many seconds each condition first held, or ``None``."""
    found = dict.fromkeys(conditions)
    while None in found.values() and time.monotonic() < began_s + WITHIN_S:
        for name, condition in conditions.items():
            if found[name] is None and condition():
                found[name] = time.monotonic() - began_s
        time.sleep(1)
    return found


def live_after_s(bed, pair):
    """Return the time from opening a site pair's stream to its first fast sample."""
    began_s = time.monotonic()
    with bed.browser.live() as stream:
        stream.send(json.dumps({"subscribe": [f"wan_pair:{pair}"]}))
        while time.monotonic() < began_s + WITHIN_S:
            frame = json.loads(stream.recv(WITHIN_S))
            if "telemetry" in (frame["type"], frame.get("event")) and any(
                row["interval_s"] < 60 for row in frame["data"].values()
            ):
                return time.monotonic() - began_s
    return None


def cores_of(beds, duration_s):
    """Return for each bed how many cores the parts of its portal use."""
    since_s, before = time.time(), [bed.cpu_s() for bed in beds]
    time.sleep(duration_s)
    used = [bed.cpu_s() - own for bed, own in zip(beds, before, strict=True)]
    return [
        {part: round(used_s / (time.time() - since_s), 3) for part, used_s in own.items()} for own in used
    ]


def steady(bed, duration_s=STEADY_S):
    since_s = time.time()
    (cores,) = cores_of([bed], duration_s)
    pages_s = {path: round(statistics.median(bed.page_s(path) for _ in range(3)), 2) for path in PAGES}
    live_s = [live_after_s(bed, pair) for pair in bed.pairs[-7:-2]]
    return [
        Row("cores", sum(cores.values()), "cores", 1, detail=cores),
        Row("memory", bed.memory_mb().total(), "MB", 2000),
        Row("slowest_page", max(pages_s.values()), "s", 1, detail=pages_s),
        Row("live_values", statistics.median(live_s), "s", 2, n=5, spread=(min(live_s), max(live_s))),
        Row("summaries_lost", bed.missing_minutes(since_s), "count", 0),
        Row("false_alarms", bed.alarms("%"), "count", 0),
    ]


def history(bed):
    paths = {
        "month_timeline": [f"/sites/{month_enter(bed)}/history/?range=30d"],
        "headquarters_timeline": ["/sites/1/history/?range=30d"],
        "host_search": [f"/search/?q={text}" for text in ("desk-7", "0200.0000.0107", f"{lan_of(1)}.137")],
    }
    detail = {"hosts": bed.count("wan_lanhost")}
    return [
        Row(
            name,
            max(statistics.median(bed.page_s(path) for _ in range(3)) for path in own),
            "s",
            1,
            detail=detail,
        )
        for name, own in paths.items()
    ]


def restart(bed):
    since_s = time.time()
    bed.stop_server()
    bed.start_server()
    down_s = time.time() - since_s
    back = times_until(time.monotonic() - down_s, all=lambda: not bed.tell("away_count"))
    back |= times_until(time.monotonic() - (time.time() - since_s), current=bed.is_current)
    time.sleep(
        max(0, since_s + (back["all"] or 0) + 65 - time.time())
    )  # until a device would be called offline
    own_alarms = bed.portal.ask(
        "SELECT kind FROM alarms_alarm WHERE opened_at > to_timestamp(%s) AND kind ~ '^health'", since_s
    )
    return [
        Row(
            "restart_all_back",
            back["all"],
            "s",
            120,
            detail={"portal_down_s": round(down_s), "history_current_s": back["current"]},
        ),
        Row(
            "restart_false_reports",
            false_reports(bed, since_s) + len(own_alarms),
            "count",
            0,
            detail={"about_the_portal": own_alarms},
        ),
        Row("restart_summaries_lost", bed.missing_minutes(since_s - 60), "count", 0),
    ]


def starved(bed, duration_s):
    """The whole portal gets a tenth of a core. It has recovered when all are back and nothing waits."""
    since_s = time.time()
    with bed.limited_to(0.1):
        time.sleep(duration_s)
        away = bed.tell("away_count")

    took = times_until(time.monotonic(), back=lambda: not bed.tell("away_count"), current=bed.is_current)
    detail = {"away_at_the_end": away, "all_back_s": took["back"]}
    return [
        Row("starved_recovered", took["current"], "s", 120, detail=detail),
        Row("starved_summaries_lost", bed.missing_minutes(since_s - 60), "count", 0),
        Row("starved_false_reports", false_reports(bed, since_s), "count", 0),
    ]


def false_reports(bed, since_s):
    """Alarms about the portal itself may be true."""
    return bed.count(
        f"events_event WHERE type = 'inventory.device_offline' AND at > to_timestamp({since_s})",
        f"alarms_alarm WHERE opened_at > to_timestamp({since_s}) AND kind NOT LIKE 'health.%'",
        "inventory_device WHERE clock_offset_s <> 0",
    )


def power_loss_s(bed, pair):
    began_s = time.monotonic()
    bed.tell("set_power", f"{pair}-gw", False)
    return times_until(began_s, alarm=lambda: bed.alarms("wan.site_cut_off", pair))["alarm"]


def provider(bed):
    """The first provider fails at all branches but one, which loses its power 15 s later."""
    *hit, dark = bed.pairs
    usual_s = power_loss_s(bed, dark)
    bed.tell("set_power", f"{dark}-gw", True)
    bed.recover()
    began_s, dark_s = time.monotonic(), []
    bed.tell("set_links", hit, 1, False)
    (timer := threading.Timer(15, lambda: dark_s.append(power_loss_s(bed, dark)))).start()
    took = times_until(
        began_s,
        alarms=lambda: bed.alarms("wan.link_down") == len(hit),
        notified=lambda: any("Telco 1" in title for title in bed.pager.titles),
    )
    timer.join()
    titles, began_s = bed.pager.titles[:], time.monotonic()
    bed.tell("set_power", f"{dark}-gw", True)
    bed.tell("set_links", hit, 1, True)
    bed.recover()
    return [
        Row("provider_all_alarms", took["alarms"], "s"),
        Row("provider_notified", took["notified"], "s", 90, detail={"titles": titles}),
        Row("critical_alarm_usual", usual_s, "s"),
        Row("critical_alarm_in_storm", dark_s[0], "s", usual_s and usual_s + 10),
        Row("provider_recovered", time.monotonic() - began_s, "s"),
    ]


def headquarters(bed):
    began_s = time.monotonic()
    bed.tell("set_power", "hq0-gw", False)
    took = times_until(
        began_s,
        alarms=lambda: bed.alarms("wan.site_cut_off") == bed.size // bed.hub_count,
        named=lambda: any(title.startswith("Headquarters hq0-gw") for title in bed.pager.titles),
    )
    titles = bed.pager.titles[:]
    bed.tell("set_power", "hq0-gw", True)
    bed.recover()
    return [
        Row("headquarters_all_alarms", took["alarms"], "s"),
        Row("headquarters_notified", took["named"], "s", 90, detail={"titles": titles}),
    ]


@contextmanager
def connected(size, options, source=CHECKOUT):
    """Yield a bed at rest, with its dashboards open."""
    with fleet_bed(size, source) as bed:
        bed.join()
        with bed.dashboards(DASHBOARDS):
            time.sleep(10 if options.quick else SETTLE_S)
            bed.wait(lambda: not bed.count(LATE_SUMMARIES), "the first reports of hosts are stored")
            yield bed


def size_rows(size, options):
    """Large outages are left to the smaller sizes, whose gateways sample as often as real ones."""
    size = QUICK_SIZE if options.quick else size
    with connected(size, options) as bed:
        rows = [
            *steady(bed, 120 if options.quick else STEADY_S),
            *restart(bed),
            *starved(bed, 10 if options.quick else STARVED_S),
        ]
        if size < LARGE_FROM:
            bed.recover()
            rows += [*history(bed), *provider(bed), *headquarters(bed)]
    return [
        replace(row, figure=f"{row.figure}_{size}", detail={**row.detail, "quick": options.quick})
        for row in rows
    ]


def release_rows(options):
    """Compare with the last release, side by side: the cost of a portal with its agents, less that without them."""
    size, duration_s = (QUICK_SIZE, 10) if options.quick else (1000, STEADY_S)
    with TemporaryDirectory(prefix="nfvrelease-") as folder, ExitStack() as stack:
        release_extract(RELEASE, Path(folder))
        beds = [stack.enter_context(fleet_bed(size, source)) for source in (CHECKOUT, Path(folder))]
        for bed in beds:
            bed.wait(lambda bed=bed: not bed.count("inventory_devicemark"), "the specs are computed")
        alone = cores_of(beds, duration_s / 5)
        for bed in beds:
            bed.join(sample_s=LARGE_SAMPLE_S)
        time.sleep(10 if options.quick else SETTLE_S)
        together = cores_of(beds, duration_s)
    ours, theirs = (
        1e6 * (sum(a.values()) - sum(b.values())) / size for a, b in zip(together, alone, strict=True)
    )
    detail = {
        "microseconds_per_second": [round(ours), round(theirs)],
        "cores": together,
        "without_agents": alone,
    }
    return [Row("branch_cost_against_release", ours / theirs, "ratio", 1 / 3, detail=detail)]


def server_loss(bed, second):
    """Kill a server while it takes the events of a provider's failure."""
    doomed = [second, *second.children(recursive=True)]
    bed.tell("set_links", bed.pairs, 2, False)
    bed.wait(lambda: bed.count("events_event WHERE type = 'wan.link_failed'"), "events arrive")
    for process in doomed:
        with suppress(psutil.Error):
            process.kill()
    began_s, pending = time.monotonic(), bed.tell("status")["events"]
    complete = "wan_failoverevent WHERE (SELECT count(*) FROM jsonb_object_keys(reports)) = 2"
    took = times_until(began_s, all=lambda: bed.count(complete) == bed.size)
    lost = bed.tell("status")["emitted"]["wan.link_failed"] - bed.count(
        "events_event WHERE type = 'wan.link_failed'"
    )
    return [
        Row("server_loss_events_lost", abs(lost), "count", 0, detail={"unacknowledged_at_the_kill": pending}),
        Row("server_loss_all_recorded", took["all"], "s", WITHIN_S),
    ]


def servers_rows(options):
    with fleet_bed(QUICK_SIZE if options.quick else 1000) as bed:
        second, url = bed.add_server()
        bed.join(url)
        return server_loss(bed, second)


def hour_rows(options):
    """Compare the memory of the portal's Python processes after a warm-up and an hour later."""
    with fleet_bed(QUICK_SIZE if options.quick else 200) as bed:
        bed.join()
        readings = []
        with bed.dashboards(1):
            for _ in range(7):
                time.sleep(5 if options.quick else 600)
                # Resident, since shares depend on other programs. PostgreSQL fills its buffers by design.
                resident = bed.by_part(lambda process: process.memory_info().rss / 1e6)
                readings.append(round(resident.total() - resident["postgres"]))
    return [Row("memory_after_an_hour", readings[-1] / readings[0], "ratio", 1.05, detail={"mb": readings})]


PARTS = {
    **{str(size): partial(size_rows, size) for size in (200, 2000, 10_000)},
    "release": release_rows,
    "servers": servers_rows,
    "storage": storage_rows,
    "traffic": traffic_rows,
    "hour": hour_rows,
}
