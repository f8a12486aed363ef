"""Who messages of the portal go to: an HTTP server that answers as told, and a mail server, on the loopback."""

import json
import threading
from collections.abc import Iterator
from email import message_from_bytes, policy
from email.message import EmailMessage
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import pytest
from aiosmtpd.controller import Controller
from aiosmtpd.smtp import Envelope

from tests.support.etcd import free_port
from tests.support.waiting import PATIENCE_S

DRIP = 0  # instead of a status: answer a byte every 4 seconds
HANG = -1  # instead of a status: answer nothing until the server ends


class Listener:
    """A receiver of webhooks: remembers what came and answers as told, with 204 when nothing is."""

    def __init__(self) -> None:
        self.answers: list[int] = []
        self.got: list[tuple[dict[str, str], bytes]] = []
        self.ended = threading.Event()
        listener = self

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers["Content-Length"]))
                listener.got.append((dict(self.headers), body))
                status = listener.answers.pop(0) if listener.answers else 204
                if status == HANG:
                    listener.ended.wait()
                for byte in b"HTTP/1.1 204 All is well\r\n\r\n" if status == DRIP else b"":
                    self.wfile.write(bytes([byte]))
                    if listener.ended.wait(4):
                        break
                if status > 0:
                    self.send_response(status)
                    self.send_header("Location", "http://127.0.0.1:1/")
                    self.end_headers()

            def log_message(self, *args: Any) -> None:
                pass

        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.server.daemon_threads = True
        self.url = f"http://127.0.0.1:{self.server.server_port}/hook?from=portal"
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def bodies(self) -> list[dict[str, Any]]:
        """Return what was sent."""
        return [json.loads(body) for _, body in self.got]

    def end(self) -> None:
        """Stop listening."""
        self.ended.set()
        self.server.shutdown()
        self.server.server_close()


@pytest.fixture
def listener() -> Iterator[Listener]:
    """A receiver of webhooks."""
    made = Listener()
    yield made
    made.end()


class Mailbox:
    """A mail server that takes all; ``refusals`` are answered first."""

    address = ""  # Apprise's

    def __init__(self) -> None:
        self.mails: list[EmailMessage] = []
        self.refusals: list[str] = []

    async def handle_DATA(self, server: Any, session: Any, envelope: Envelope) -> str:  # noqa: N802  its name
        """Take a mail."""
        if self.refusals:
            return self.refusals.pop(0)
        assert isinstance(envelope.content, bytes)
        mail = message_from_bytes(envelope.content, policy=policy.default)
        assert isinstance(mail, EmailMessage)
        self.mails.append(mail)
        return "250 OK"


@pytest.fixture
def mailbox() -> Iterator[Mailbox]:
    """A mail server on the loopback."""
    made = Mailbox()
    port = free_port()
    # With a name of its own the server makes no DNS query while the client waits for its greeting.
    controller = Controller(
        made, hostname="127.0.0.1", port=port, server_hostname="localhost", ready_timeout=PATIENCE_S
    )
    controller.start()
    made.address = f"mailto://127.0.0.1:{port}?from=portal@example.org&to=noc@example.org"
    yield made
    controller.stop()


def text_of(mail: EmailMessage) -> str:
    """Return what somebody reads."""
    body = mail.get_body(("plain", "html"))
    assert body is not None
    return str(body.get_content())
