"""What the people of an office notice of a failed line, and of a full one."""

import socket
import statistics
import threading
import time

import pytest

from tests.bed.agents import new_bed
from tests.bed.faults import black_hole
from tests.bed.internet import WEB
from tests.bed.network import Host
from tests.bed.offices import headquarters_make, host_of, office_add, one_office, public, wait_uplinks
from tests.bed.traffic import longest_gap_s, open_socket, probing, receive, repeating, seen_as, transfer

HOST, SERVER = Host("paris-host"), Host("web")
EXPEDITED = 46 << 2


@pytest.fixture(scope="module")
def whole_bed():
    with new_bed(one_office) as bed:
        yield bed


def call_rtts_ms(count=150):
    """Return the round-trip times of a call's packets."""
    found = []
    with open_socket("paris-host") as phone, open_socket("web") as far:
        phone.setsockopt(socket.IPPROTO_IP, socket.IP_TOS, EXPEDITED)
        for _ in range(count):
            began_s = time.monotonic()
            phone.sendto(bytes(172), (WEB, far.getsockname()[1]))
            far.sendto(*far.recvfrom(200))
            phone.recv(200)
            found.append((time.monotonic() - began_s) * 1000)
            time.sleep(0.02)
    return found


def test_an_upload_hardly_delays_a_call(bed):
    idle_ms = statistics.median(call_rtts_ms(20))
    with transfer("paris-host", "web", WEB, is_upload=True) as (upload, _):
        reader = threading.Thread(target=receive, args=(upload, 8_000_000))
        reader.start()
        loaded_ms = statistics.quantiles(call_rtts_ms(), n=100)[98]
        assert reader.is_alive()
        reader.join()
    print(f"RTT of a call: {idle_ms:.1f} ms idle, 99th percentile {loaded_ms:.1f} ms under an upload")
    assert loaded_ms - idle_ms <= 30


def test_a_black_holed_line_fails_over_within_a_second(bed):
    line = 1 if seen_as(HOST, SERVER, WEB) == public("paris", 1) else 2
    with repeating(lambda: bool(seen_as(HOST, SERVER, WEB, wait_s=0.05))) as times_s:
        time.sleep(1)
        with black_hole(f"paris-isp{line}"):
            time.sleep(3)
            gap_s = longest_gap_s(times_s)
    print(f"No new connection for {gap_s:.2f} s")
    assert 0.1 < gap_s < 1
    wait_uplinks(bed.operator, "paris", wan1="up", wan2="up")


def test_a_line_of_the_headquarters_fails_over_as_fast_as_a_branchs_own(bed):
    office_add(bed, "lyon")
    headquarters_make(bed)

    def gap_s(provider):
        bed.operator.wait_up()
        with probing(Host("lyon-host"), HOST, host_of("paris"), 8601, 0.005, is_echoed=True) as times_s:
            time.sleep(3)
            with black_hole(provider):
                time.sleep(3)
                return longest_gap_s(times_s)

    # Flows are spread, so a branch's own line may or may not carry this one.
    own_s, far_s = max(gap_s("lyon-isp1"), gap_s("lyon-isp2")), gap_s("paris-isp1")
    print(f"Gap: {own_s:.3f} s for the branch's line, {far_s:.3f} s for the headquarters'")
    assert far_s <= own_s + 0.05, "one probe interval"
