"""``rediss://`` against a real Redis with TLS: every client verifies the certificate and the host name."""

import json
import os
import subprocess
import sys
from urllib.parse import quote

import pytest
from kombu import Connection

from nfvportal.environment.valkey_url import valkey_url_verified
from nfvportal.portal.base.broker import broker_settings
from nfvportal.server import valkey
from nfvportal.server.errors import SuperviseError
from tests.support.external_servers import PASSWORD, tls_redis
from tests.support.waiting import PATIENCE_S

# Settings are read once per process.
CLIENTS = """
import asyncio, json, ssl, django, redis.asyncio

def strict_as_in_python_3_13(*arguments, create=ssl.create_default_context, **options):
    context = create(*arguments, **options)
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    return context

ssl.create_default_context = strict_as_in_python_3_13
django.setup()
from channels.layers import get_channel_layer
from django.conf import settings
from django.core.cache import cache
from nfvportal.celery import app
from nfvportal.portal.runtime.health import heartbeats
from nfvportal.portal.web.live import publish
from nfvportal.server.valkey import wait_for_url

def broker(connect):
    with connect() as connection:
        connection.clone().ensure_connection(max_retries=0).default_channel.client.ping()

clients = {
    "broker, sending": lambda: broker(app.connection_for_write),
    "broker, receiving": lambda: broker(app.connection_for_read),
    "channel layer": lambda: asyncio.run(get_channel_layer().group_send("group", {"type": "test"})),
    "cache": lambda: cache.get("key"),
    "health": lambda: heartbeats.valkey().ping(),
    "live updates": lambda: publish._client().ping(),
    "asyncio": lambda: asyncio.run(redis.asyncio.Redis.from_url(settings.VALKEY_URL).ping()),
    "start": lambda: wait_for_url(settings.VALKEY_URL, 0),
}
results = {}
for name, client in clients.items():
    try:
        client()
        results[name] = "connected"
    except Exception as error:
        results[name] = str(error)
print(json.dumps(results))
"""


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with tls_redis(tmp_path_factory.mktemp("redis")) as made:
        yield made


def url_of(server, host="127.0.0.1", options="?ssl_ca_certs={ca}", password=PASSWORD):
    port, ca = server
    return f"rediss://:{quote(password, safe='')}@{host}:{port}/0" + options.format(ca=quote(str(ca)))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ({}, "connected"),
        ({"options": ""}, "unable to get local issuer certificate"),
        ({"host": "localhost"}, "Hostname mismatch"),
    ],
)
@pytest.mark.long(unless=["given2"])
def test_every_client_verifies_the_server(server, given, expected):
    env = {**os.environ, "VALKEY_URL": url_of(server, **given)}
    results = json.loads(subprocess.check_output([sys.executable, "-c", CLIENTS], env=env))
    assert {name: result for name, result in results.items() if expected not in result} == {}


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ({"options": ""}, r"certificate.*\?ssl_ca_certs="),
        ({"options": "?ssl_ca_certs=/missing.pem"}, r"Cannot read /missing\.pem"),
        ({"password": "wrong"}, "rejected the login"),
    ],
)
def test_start_names_what_waiting_cannot_fix(server, given, expected):
    with pytest.raises(SuperviseError, match=expected):
        valkey.wait_for_url(valkey_url_verified(url_of(server, **given)), PATIENCE_S)


@pytest.mark.parametrize(
    "options",
    [
        "?ssl_cert_reqs=none",
        "?ssl_cert_reqs=CERT_NONE",
        "?ssl_cert_reqs=CERT_REQUIRED&ssl_check_hostname=no&ssl_ca_certs={ca}",
    ],
)
def test_explicit_options_mean_the_same_to_both_libraries(server, options):
    url = valkey_url_verified(url_of(server, "localhost", options))
    valkey.wait_for_url(url, 0)
    given = broker_settings(url)
    with Connection(given["broker_url"], ssl=given["broker_use_ssl"]) as broker:
        assert broker.ensure_connection(max_retries=0).default_channel.client.ping()


@pytest.mark.parametrize("option", ["ssl_cert_reqs=yes", "ssl_check_hostname=maybe"])
def test_unknown_values_are_rejected(option):
    with pytest.raises(ValueError, match=option.partition("=")[0]):
        valkey_url_verified(f"rediss://127.0.0.1/0?{option}")
