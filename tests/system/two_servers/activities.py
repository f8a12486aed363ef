"""Work that a server is in the middle of when it is killed.

Each activity is a generator. It first brings the victim to a known point and holds it there; after the kill it lets go;
and then it checks that the survivor completed the work.
"""

import contextlib
import hashlib
import json
import secrets

from tests.support.mptcp_scene import capture_of, whole
from tests.support.receivers import HANG
from tests.support.waiting import wait_until

CAPTURES = "/api/v1/mptcp/captures/"
LINK = "fiber"


def _wait_job(portal, job_id):
    """Wait for a job, which must have succeeded at its second attempt."""
    result = portal.operator.finish(job_id)
    assert portal.query("SELECT attempt FROM jobs_job WHERE id = %s", job_id) == [(2,)]
    return result


def _upload_begin(portal, server, name, content):
    """Send the first half of an upload; return the connection and the rest."""
    head = f'--x\r\nContent-Disposition: form-data; name="file"; filename="{name}"\r\n\r\n'
    body = head.encode() + content + b"\r\n--x--\r\n"
    headers = {"Content-Type": "multipart/form-data; boundary=x", "Content-Length": str(len(body))}
    connection = portal.connect(server, "POST", CAPTURES, headers)
    connection.send(body[: len(body) // 2])
    return connection, body[len(body) // 2 :]


def _upload(portal, server, name, content):
    connection, rest = _upload_begin(portal, server, name, content)
    with contextlib.closing(connection):
        connection.send(rest)
        response = connection.getresponse()
        assert response.status == 202, response.read()
        return json.load(response)


def upload(portal, victim, survivor):
    """The victim has accepted one capture and is analysing it, and has half of another."""
    content = capture_of(whole(1, data_count=12_000))
    assert len(content) > 1 << 20, "several chunks in the storage"
    accepted_name, cut_name = (f"{secrets.token_hex(4)}.pcap" for _ in range(2))
    for server in (victim, survivor):
        portal.consume(server, "jobs", is_on=False)
    accepted = _upload(portal, victim, accepted_name, content)
    # Once the lock is free, the dead server's transaction gets the row, and keeps it until PostgreSQL gives up on it.
    with portal.locked("SELECT 1 FROM mptcp_capture WHERE id = %s FOR UPDATE", accepted["id"]) as waits:
        portal.consume(victim, "jobs", is_on=True)
        wait_until(lambda: waits(victim), "the victim begins the analysis", every_s=0.1)
        connection, _ = _upload_begin(portal, victim, cut_name, content)
        with contextlib.closing(connection):
            arriving = victim.sees(victim.disk / "state" / "captures")
            wait_until(lambda: any(arriving.glob("*.part")), "the second upload arrives")
            yield
    portal.consume(survivor, "jobs", is_on=True)
    yield
    assert cut_name not in {row["file_name"] for row in portal.operator.rows(CAPTURES)}
    repeated = _upload(portal, survivor, cut_name, content)
    for result in (_wait_job(portal, accepted["job"]), portal.operator.finish(repeated["job"])):
        assert (result["packet_count"], result["connection_count"]) == (24_005, 1)
        capture = portal.operator.get(f"{CAPTURES}{result['capture']}/")
        assert (capture["state"], capture["sha256"]) == ("ready", hashlib.sha256(content).hexdigest())
    for part in arriving.glob("*.part"):  # the next test waits for a new one
        part.unlink()


def _signal_classifier(portal, name):
    (node,) = [node for node in portal.lab.status()["nodes"] if node["name"] == "dc-classifier"]
    done = portal.lab.exec("dc-classifier", ["sh", "-c", f"kill -{name} {node['agent']['pid']}"])
    assert done["exit_code"] == 0, done


def apply(portal, victim, survivor):
    """The victim's job has begun a deployment, and waits for the classifier's agent."""
    operator, name = portal.operator, f"chain-{secrets.token_hex(4)}"
    portal.consume(victim, "jobs", is_on=True)
    portal.consume(survivor, "jobs", is_on=False)
    nfs = [{"name": "monitor", "type": "monitor"}]
    match = {"dst": "10.9.0.0/24", "proto": "udp"}
    operator.send(
        "POST",
        "chains/chains/",
        {"name": name, "rate_pps": 100, "slo_p99_ms": 500, "match": match, "nfs": nfs},
        status=201,
    )
    plan = operator.plan(name)

    def statuses():
        return [row["status"] for row in operator.get(f"chains/deployments/?chain={name}")["results"]]

    _signal_classifier(portal, "STOP")
    try:
        job_id = operator.start_job(f"chains/plans/{plan['id']}/apply/")
        wait_until(lambda: statuses() == ["applying"], "the deployment begins", every_s=0.1)
        yield
    finally:
        _signal_classifier(portal, "CONT")
    portal.consume(survivor, "jobs", is_on=True)
    yield
    assert _wait_job(portal, job_id)["epoch"] == 1
    (deployment,) = operator.get(f"chains/deployments/?chain={name}")["results"]
    assert deployment["status"] == "live"
    emitted = {(device, event) for device, event, _ in portal.emitted_events()}
    assert ("dc-classifier", "chains.epoch_active") in emitted
    operator.run_job(f"chains/chains/{name}/remove/")


def failover(portal, victim, survivor):
    """The gateways have failed over; the victim has received their events, but not stored or acknowledged them."""

    def state():
        return {row["name"]: row["state"] for row in portal.operator.rows("wan/links/")}[LINK]

    wait_until(lambda: state() == "up", f"{LINK} is up", every_s=0.2)
    notified_count = len(portal.listener.got)
    with portal.locked("LOCK TABLE events_event IN SHARE MODE") as waits:
        cut_at_s = portal.lab.fault(LINK, "blackhole")["at_s"]

        def reporters():
            emitted = portal.emitted_events()
            return {
                device
                for device, event, at in emitted
                if event == "wan.link_failed" and at.timestamp() > cut_at_s
            }

        wait_until(lambda: len(reporters()) == 2 and waits(victim), "both gateways fail over", every_s=0.1)
        yield
    yield

    def recorded():
        rows = portal.operator.rows("wan/failovers/")
        return [
            sorted(row["reported_by"]) for row in rows if row["link"] == LINK and row["restored_at_s"] is None
        ]

    wait_until(
        lambda: recorded() == [["gw-a", "gw-b"]], "one failover is recorded", every_s=0.5, is_costly=True
    )
    wait_until(
        lambda: LINK not in portal.operator.get("wan/map/")["mapping"].values(),
        "the subnet map avoids the link",
        every_s=0.5,
        is_costly=True,
    )
    wait_until(lambda: len(portal.listener.got) > notified_count, "the notification arrives")
    ((headers, body),) = portal.listener.got[notified_count:]
    assert (headers["X-Sender"], json.loads(body)["event"]) == (survivor.address, "opened")
    assert LINK in json.loads(body)["text"]
    portal.lab.clear(LINK)
    wait_until(lambda: not recorded(), "the restoration is recorded", every_s=0.5, is_costly=True)
    survivor.portal.forget_alarms()


def notification(portal, victim, survivor):
    """The victim has sent a notification, and waits for the receiver's response."""
    portal.consume(survivor, "notices", is_on=False)
    notified_count = len(portal.listener.got)
    portal.listener.answers.append(HANG)
    portal.operator.post(f"notifications/recipients/{portal.recipient}/test/", {}, status=202)
    wait_until(lambda: len(portal.listener.got) > notified_count, "the victim sends it")
    yield
    portal.consume(survivor, "notices", is_on=True)
    yield
    wait_until(lambda: len(portal.listener.got) > notified_count + 1, "the survivor sends it again")
    sent = [
        (headers["X-Sender"], json.loads(body)["id"])
        for headers, body in portal.listener.got[notified_count:]
    ]
    assert sent == [(victim.address, sent[0][1]), (survivor.address, sent[0][1])]
