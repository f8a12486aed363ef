"""The records for a log server: their form, their queue on a device, and the portal's own."""

import json
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor

import pytest

from nfvportal.agent import log_spool, syslog_client
from nfvportal.agent.log_spool import LogSpool, records_in
from nfvportal.common.export import syslog
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.notices.log_export import logs_export
from nfvportal.portal.notices.models import LogServer
from tests.support.certificates_of_peers import Authority
from tests.support.people import session_client

PATH = "/api/v1/notifications/log-servers/"


def test_a_host_name_with_a_line_break_stays_one_record():
    name = "till\r\n<13>1 - forged - - - - \u2028é"
    length, message = syslog.message_of("lyon gw\n", "denied", 0, {"website": name}, syslog.WARNING).split(
        b" ", 1
    )
    assert (int(length), len(message.decode("ascii").splitlines())) == (len(message), 1)
    assert message.split(b" ", 7)[2] == b"lyon?gw?"
    assert json.loads(message.split(b" ", 7)[7]) == {"website": name}


def test_a_long_record_keeps_its_short_fields():
    message = syslog.message_of(
        "portal", "audit", 0, {"actor": "admin", "after": ["x" * 9000]}, syslog.NOTICE
    )
    assert json.loads(message.split(b" ", 8)[8]) == {"actor": "admin", "omitted": ["after"]}


def test_a_full_queue_counts_what_it_discards(tmp_path, monkeypatch):
    spool = LogSpool(tmp_path / "role")
    spool.append("denied", [{"number": -1}])
    spool.open()
    monkeypatch.setattr(log_spool, "MAX_BYTES", 2000)
    for at in range(10):
        spool.append("denied", [{"number": 10 * at + step} for step in range(10)])
        spool.cut()
        segments = spool.segments()
    spool.cut()
    records = [
        each for segment in sorted({*segments, *tmp_path.glob("*/*.segment")}) for each in records_in(segment)
    ]
    kept = sorted(each["number"] for each in records if each["kind"] == "denied")
    lost_count = sum(each["count"] for each in records if each["kind"] == "lost")
    assert lost_count > 0
    assert kept == list(range(lost_count, 100))


def test_a_server_with_another_name_gets_nothing(tmp_path):
    authority, context = Authority(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    (tmp_path / "own.pem").write_text("\n".join(authority.issue("other.example")))
    context.load_cert_chain(tmp_path / "own.pem")
    near, far = socket.socketpair()
    with ThreadPoolExecutor(1) as pool, pytest.raises(OSError, match="Hostname mismatch"):  # noqa: PT012
        pool.submit(context.wrap_socket, far, server_side=True)
        syslog_client.deliver(
            near, syslog.Receiver("siem.example", 6514, True, authority.certificate), [b"1 a"]
        )


@pytest.mark.django_db
def test_the_portals_records_wait_for_the_server_and_leave_once():
    def receive():
        with listener.accept()[0] as link, link.makefile("rb") as stream:
            return stream.read()

    admin = session_client("admin")
    with socket.socket() as listener, ThreadPoolExecutor(1) as pool:
        listener.bind(("127.0.0.1", 0))
        server = {
            "name": "siem",
            "protocol": "syslog_tcp",
            "host": "127.0.0.1",
            "port": listener.getsockname()[1],
        }
        assert admin.post(PATH, server, content_type="application/json").status_code == 201
        logs_export()
        assert "Connection refused" in admin.get("/log-servers/").text
        assert Alarm.objects.filter(kind="notices.logs_not_delivered", lasts=True).exists()
        listener.listen()
        received = pool.submit(receive)
        logs_export()
        assert received.result().count(b'"action":"notices.log_server_create"') == 1
    logs_export()
    assert not LogServer.objects.get().error
    assert not Alarm.objects.filter(lasts=True).exists()


@pytest.mark.django_db
@pytest.mark.parametrize(
    ("fields", "wrong"),
    [
        ({"host": "siem.example:6514"}, "host"),
        ({"host": "tls://siem.example"}, "host"),
        ({"host": "a..example"}, "host"),
        (
            {"ca_certificate": "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----"},
            "ca_certificate",
        ),
        (
            {"ca_certificate": "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----"},
            "ca_certificate",
        ),
        ({"protocol": "ipfix"}, "protocol"),
    ],
)
def test_a_server_that_cannot_work_is_refused(fields, wrong):
    LogServer.objects.create(name="flows", protocol="ipfix", host="127.0.0.1")
    body = {"name": "siem", "host": "siem.example"} | fields
    response = session_client("admin").post(PATH, body, content_type="application/json")
    assert [each["field"] for each in response.json()["errors"]] == [wrong]
