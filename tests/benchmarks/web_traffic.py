"""Full-size HTTP requests with English text, and Suricata rules that have to inspect them."""

import random
import re
import socket
import time
from pydoc_data.topics import topics
from statistics import median

from tests.bed.inline import SERVER, Box
from tests.bed.network import at

REQUEST_BYTES = 1400
REQUESTS_PER_CONNECTION = 20
# One rule in so many searches for a word of the text, so its regular expression has to run on some requests.
COMMON_WORD_EVERY = 20
_TEXT = " ".join(" ".join(topics.values()).split()).encode("ascii", "ignore")
_WORDS = sorted(set(re.findall(r"[a-z]{6,}", _TEXT.decode())))
_BUFFERS = ("", "http.uri; ", "http.header; ", "http.user_agent; ", "http.request_body; ")
_HEAD = (
    "POST /api/notes/{number:06} HTTP/1.1\r\nHost: notes.example.org\r\n"
    "User-Agent: Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0\r\n"
    "Accept: */*\r\nContent-Type: text/plain\r\nContent-Length: {size:04}\r\n\r\n"
)
_RESPONSE = b"HTTP/1.1 204 No Content\r\n\r\n"


def web_rules(count: int, seed: int) -> str:
    """Return rules for the stream and four HTTP buffers, each with a content and a PCRE. No request matches one."""
    draw, rules = random.Random(seed), []
    for number in range(1, count + 1):
        word, other = draw.sample(_WORDS, 2)
        content = word if number % COMMON_WORD_EVERY == 0 else f"{word}_{other}"
        rules.append(
            f"drop http any any -> any any (flow:established,to_server; {draw.choice(_BUFFERS)}"
            f'content:"{content}"; nocase; pcre:"/{word}\\W+{other}=[0-9a-f]{{8}}/i"; sid:{number};)\n'
        )
    return "".join(rules)


def request_latency_us(box: Box, connections: int, seed: int) -> float:
    """Return the median one-way latency of requests. Each is sent 1 ms after the previous response."""
    draw, times_us = random.Random(seed), []
    with at(box.server):
        listener = socket.create_server((SERVER, 80))
    with listener:
        for _ in range(connections):
            with at(box.client):
                client = socket.create_connection((SERVER, 80), timeout=5)
            with client, listener.accept()[0] as server:
                server.settimeout(5)
                times_us += [
                    _exchange_us(client, server, _request(draw)) for _ in range(REQUESTS_PER_CONNECTION)
                ]
    return median(times_us)


def _request(draw: random.Random) -> bytes:
    size = REQUEST_BYTES - len(_HEAD.format(number=0, size=0))
    start = draw.randrange(len(_TEXT) - size)
    return _HEAD.format(number=start, size=size).encode() + _TEXT[start : start + size]


def _exchange_us(client: socket.socket, server: socket.socket, request: bytes) -> float:
    time.sleep(0.001)
    began_ns = time.monotonic_ns()
    client.sendall(request)
    received = server.recv(REQUEST_BYTES)
    took_us = (time.monotonic_ns() - began_ns) / 1000
    server.sendall(_RESPONSE)
    assert (received, client.recv(len(_RESPONSE))) == (request, _RESPONSE)
    return took_us
