"""The contract of Python NFs, and the check against their action profiles."""

from dataclasses import replace

import pytest

from apps.chains.engine.fields import Field
from apps.chains.engine.packages.conformance import ConformanceCheck, packets_for
from apps.chains.engine.packages.guarded_packet import guarded_packet_class
from apps.chains.engine.packages.loading import checked_class
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.packet import parse
from apps.chains.engine.profiles import UNDECLARED
from nfvportal.sdk.nf import ALL_FIELDS, FIVE_TUPLE, InvalidInputError, Packet, Profile
from nfvportal.sdk.nf_state import State
from tests.support.faulty_nfs import Filter, Passive

PARTS = FrameParts(bytes((10, 0, 0, 1)), bytes((10, 0, 0, 2)), 6, b"hello", 1000, 80)


def check(nf_class, fault):
    return ConformanceCheck(nf_class, {"fault": fault}, {}, packets_for({"port": 8023}, 300, 1)).run()


def guarded(parts=PARTS, profile=UNDECLARED):
    return guarded_packet_class(profile, lambda *fault: pytest.fail(str(fault)))(parse(build_frame(parts)), 5)


@pytest.mark.parametrize(
    ("nf_class", "fault", "problem"),
    [
        (Filter, "raise", "raised KeyError"),
        (Filter, "read", "reads payload"),
        (Filter, "write", "writes dst_port"),
        (Passive, "drop", "drops packets"),
        (Passive, "state", "keeps state"),
        (Passive, "hidden_state", 'depending on earlier packets, but declares state="none"'),
        (Filter, "hidden_state", 'depending on other connections, but declares state="flow"'),
        (Filter, "random", "differently in a second run"),
    ],
)
def test_the_check_names_the_problem_and_a_packet(nf_class, fault, problem):
    (found,) = check(nf_class, fault).problems
    assert problem in found
    assert ":8023)" in found


def test_honest_nfs_pass_with_notes_on_what_to_improve():
    class Shared(Passive):
        profile = Profile(reads=FIVE_TUPLE, state="shared")

    complete, idle, forgetful = check(Filter, "drop"), check(Filter, ""), check(Shared, "hidden_state")
    assert complete.problems == idle.problems == forgetful.problems == complete.notes == []
    assert "no packet was dropped" in idle.notes[0]
    assert "after a restart" in forgetful.notes[0]


def test_writes_keep_lengths_and_checksums_right():
    packet = guarded()
    packet.ip_dst, packet.src_port, packet.payload = "192.0.2.9", 7, b"a longer text"
    assert packet.frame == build_frame(
        replace(PARTS, dst=bytes((192, 0, 2, 9)), src_port=7, payload=b"a longer text")
    )


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("dst_port", 65536),
        ("ip_ttl", -1),
        ("ip_src", "::1"),
        ("payload", "hello"),
        ("payload", b"x"),
        ("length", 1),
        ("dport", 1),
    ],
)
def test_an_invalid_write_raises(field, value):
    packet = guarded(profile=replace(UNDECLARED, flags=frozenset()))
    with pytest.raises((ValueError, TypeError, AttributeError)):
        setattr(packet, field, value)
    assert packet.frame == build_frame(PARTS)


@pytest.mark.parametrize("parts", [PARTS, replace(PARTS, src=bytes(range(16)), dst=bytes(16), proto=17)])
def test_the_packet_of_unit_tests_is_like_the_real_one(parts):
    assert set(ALL_FIELDS) == set(Field) - {Field.RATE}
    real, reply = (
        guarded(parts),
        guarded(replace(parts, src=parts.dst, dst=parts.src, src_port=80, dst_port=1000)),
    )
    plain = Packet(**{name: getattr(real, name) for name in ALL_FIELDS})
    assert (plain.flow_key, plain.ip_version) == (real.flow_key, real.ip_version)
    assert reply.connection_key == plain.connection_key
    assert reply.flow_key != real.flow_key


def test_state_is_like_a_dictionary():
    state, keys = State(), [b"1", "1", 1, (1, "1"), b"x" * 100, b"x" * 101]
    for number, key in enumerate(keys):
        state[key] = [number]
    del state[1]
    assert [state.get(key) for key in keys] == [[0], [1], None, [3], [4], [5]]
    with pytest.raises(ValueError, match="at most 248 bytes"):
        state[1] = bytes(244)
    with pytest.raises(TypeError, match="IPv4Address"):
        state[Packet().ip_src] = 1


@pytest.mark.parametrize(
    ("members", "error"),
    [
        ({"profile": Profile(reads="payload")}, "profile.reads: must be a list"),
        ({"profile": Profile(writes=["length"])}, "profile.writes: 'length'"),
        ({"profile": {"reads": []}}, "must be an nfvportal.sdk.nf.Profile"),
        ({"__init__": lambda self: None}, "implement setup"),
        ({"parameters": {"$ref": "other.json"}}, "ref: is not a known field"),
        ({"queries": "wan.link_state"}, "queries: must be a list"),
    ],
)
def test_a_wrong_declaration_is_named(members, error):
    with pytest.raises(InvalidInputError, match=error):
        checked_class(type("Wrong", (Filter,), members))
